-- sysbench's own oltp_read_write. It starts another transaction after some errors without naming them, so this hook prints each.
require("oltp_read_write")

function sysbench.hooks.before_restart_event(error)
   io.write("SQLSTATE " .. error.sql_state .. "\n")
   io.flush()
end
