import io.debezium.engine.DebeziumEngine;
import io.debezium.engine.format.Json;
import java.io.FileReader;
import java.io.FileWriter;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.Properties;

/**
 * Consumer PROPERTIES EVENTS TEXT COUNT runs Debezium and appends its events to a file. Once COUNT events have contained TEXT, it stores
 * its offset and ends as if it were killed.
 */
public class Consumer {
    private static int seen;

    public static void main(String[] arguments) throws IOException {
        var properties = new Properties();
        properties.load(new FileReader(arguments[0]));
        var events = new FileWriter(arguments[1], true);
        var count = Integer.parseInt(arguments[3]);
        DebeziumEngine.create(Json.class).using(properties).using((isSuccess, message, error) -> {
            System.err.println("error: Debezium has ended: " + message);
            Runtime.getRuntime().halt(1);
        }).notifying((batch, committer) -> {
            try {
                for (var event : batch) {
                    // A delete is followed by a tombstone, which has no value.
                    if (event.value() != null) {
                        events.write(event.value() + "\n");
                        seen += event.value().contains(arguments[2]) ? 1 : 0;
                    }
                    committer.markProcessed(event);
                }
                events.flush();
            } catch (IOException error) {
                throw new UncheckedIOException(error);
            }
            committer.markBatchFinished();
            if (seen >= count) {
                Runtime.getRuntime().halt(0);
            }
        }).build().run();
    }
}
