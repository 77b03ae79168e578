"""MediaWiki, a wiki: four users write pages and edit one page in turn; then pages are searched, moved, deleted and restored."""

import pathlib
import threading
import urllib.parse
from typing import Any

from harness import HOST, Shelf, expect, free_ports

from . import debian
from .api import Api, cookie_opener
from .deployment import CLIENTS, DATABASE, Application, Deployment, Scenario, each_client

PACKAGES = ["mediawiki", "php-cli", "php-pgsql"]
EXTENSIONS = ["ctype", "dom", "fileinfo", "iconv", "intl", "mbstring", "pgsql", "posix", "tokenizer", "xml", "xmlreader"]
EDITS_PER_CLIENT = 4
SUCCESSIVE_EDITS = 8
PASSWORD = "only for this test"
SETTINGS = """
$wgRateLimits = [];
$wgJobRunRate = 0;
$wgEnableEmail = false;
$wgCacheDirectory = '{work}/cache';
$wgTmpDirectory = '{work}';
$wgDebugLogGroups = ['exception' => '{log}', 'fatal' => '{log}'];
"""


class User:
    """A session of the action API."""

    def __init__(self, url: str, name: str) -> None:
        self.name, self.api = name, Api(url, opener=cookie_opener())
        token = self.act("query", meta="tokens", type="login")["tokens"]["logintoken"]
        login = self.act("clientlogin", username=name, password=PASSWORD, logintoken=token, loginreturnurl=url)
        expect(f"the login of {name}", login["status"], "PASS")
        self.token = self.act("query", meta="tokens")["tokens"]["csrftoken"]

    def act(self, action: str, **fields: object) -> Any:
        response = self.api.submit("/api.php", {"action": action, "format": "json", "formatversion": 2, **fields})
        expect(f"the error of {action} {fields}", response.get("error"), None)
        return response[action]

    def change(self, action: str, **fields: object) -> Any:
        return self.act(action, **fields, token=self.token)

    def edit(self, title: str, **fields: object) -> int:
        """Returns the number of the new revision."""
        return int(self.change("edit", title=title, **fields)["newrevid"])

    def titles(self, kind: str, **fields: object) -> list[str]:
        return sorted(page["title"] for page in self.act("query", list=kind, **fields)[kind])

    def history(self, title: str) -> list[dict[str, Any]]:
        [page] = self.act("query", prop="revisions", titles=title, rvprop="ids|content", rvslots="main", rvdir="newer", rvlimit="max")["pages"]
        return list(page["revisions"])


def write(user: User, turn: threading.Lock, revisions: list[int]) -> None:
    """Appends the numbers of the user's revisions of the shared page."""
    for number in range(EDITS_PER_CLIENT):
        user.edit(f"Page {number} of {user.name}", text=f"Notes on topic{number} and [[Shared]]. [[Category:Notes]]")
        # Two edits of one page at once are an edit conflict, which a person has to resolve.
        with turn:
            revisions.append(user.edit("Shared", appendtext=f"\nline {number} of {user.name}"))


def check_order(deployment: Deployment, user: User) -> None:
    """MediaWiki takes the revision with the higher number for the later one, whichever node has stored it."""
    revisions = []
    for number in range(SUCCESSIVE_EDITS):
        if number % 2:
            # The relay takes the nodes in turn. Without this connection, requests that open two would all write on one node.
            deployment.sql("SELECT 1")
        revisions.append(user.edit("Diary", text=f"day {number}"))
    expect("the numbers of successive revisions", revisions, sorted(revisions))


def check_history(user: User, revisions: list[int]) -> None:
    expect("the numbers of the shared page's revisions", revisions, sorted(revisions))
    history = user.history("Shared")
    expect("the history", [(revision["parentid"], revision["revid"]) for revision in history], list(zip([0, *revisions], revisions)))
    lines = [f"line {number} of User{client}" for number in range(EDITS_PER_CLIENT) for client in CLIENTS]
    expect("the shared page", sorted(history[-1]["slots"]["main"]["content"].splitlines()[1:]), lines)


def check_pages(admin: User) -> None:
    pages = [f"Page {number} of User{client}" for number in range(EDITS_PER_CLIENT) for client in CLIENTS]
    expect("the links to a page", admin.titles("backlinks", bltitle="Shared", bllimit="max"), pages)
    expect("the pages of a category", admin.titles("categorymembers", cmtitle="Category:Notes", cmlimit="max"), ["Index", *pages])
    expect("the hits of a search", admin.titles("search", srsearch="topic1", srwhat="text"), [page for page in pages if "Page 1" in page])

    history = admin.history("Shared")
    admin.change("move", **{"from": "Shared", "to": "Moved"})
    expect("the redirects", admin.titles("allpages", apfilterredir="redirects"), ["Shared"])
    admin.change("delete", title="Moved")
    expect("the pages after a deletion", admin.titles("allpages", apprefix="Moved"), [])
    admin.change("undelete", title="Moved")
    expect("the restored history", admin.history("Moved")[: len(history)], history)
    for page in ("RecentChanges", "Log", "Contributions/User1"):
        shown = admin.api.send("GET", f"/index.php?{urllib.parse.urlencode({'title': f'Special:{page}'})}")
        expect(f"Special:{page} names the moved page", "Moved" in shown, True)


def php_command(tree: pathlib.Path) -> list[object]:
    [program], [extensions] = tree.glob("usr/bin/php[0-9]*"), tree.glob("usr/lib/php/2*")
    settings = [f"extension_dir={extensions}", "zend_extension=opcache", "memory_limit=512M", "display_errors=stderr"]
    settings += [f"extension={name}" for name in EXTENSIONS]
    return [program, "--no-php-ini", *(word for setting in settings for word in ("-d", setting))]


def install(shelf: Shelf) -> Scenario:
    tree = shelf.debian_tree(PACKAGES)
    php, root = php_command(tree), tree / "usr/share/mediawiki"

    def scenario(deployment: Deployment) -> None:
        if deployment.is_quire:
            # MediaWiki takes a later revision to have a greater number, which comes from a sequence.
            deployment.sql(f"ALTER DATABASE {DATABASE} SET quire.ordered_sequences = on")
        # PHP's own web server answers one request at a time, so each client has one.
        port, env = free_ports(len(CLIENTS)), debian.environment(tree)
        urls = [f"http://{HOST}:{port + client}" for client in CLIENTS]

        def maintain(name: str, script: str, *options: object) -> None:
            deployment.run(name, [*php, root / "maintenance" / script, *options], env)

        database = ["--dbtype=postgres", f"--dbserver={HOST}", f"--dbport={deployment.port}", f"--dbname={DATABASE}", f"--dbuser={deployment.user}"]
        site = [f"--server={urls[0]}", "--scriptpath=", f"--confpath={deployment.work}", f"--pass={PASSWORD}", "--skins=Vector", "Wiki", "Admin"]
        maintain("install", "install.php", *database, *site)
        settings, exceptions = deployment.work / "LocalSettings.php", deployment.logs / "exceptions.txt"
        settings.write_text(settings.read_text() + SETTINGS.format(work=deployment.work, log=exceptions))
        env["MW_CONFIG_FILE"] = str(settings)
        maintain("update", "update.php", "--quick")
        for client in CLIENTS:
            maintain(f"user{client}", "createAndPromote.php", f"User{client}", PASSWORD)
            server = [*php, "-S", f"{HOST}:{port + client}", "-t", root]
            deployment.serve(server, f"{urls[client]}/api.php?format=json", env, f"server-{client}")

        admin, turn = User(urls[0], "Admin"), threading.Lock()
        users = [User(urls[client], f"User{client}") for client in CLIENTS]
        # MediaWiki adds a category by UPDATE and then INSERT, so two first members at once violate its key.
        admin.edit("Index", text="[[Category:Notes]]")
        revisions = [admin.edit("Shared", text="A page for everybody.")]
        each_client(lambda client: write(users[client], turn, revisions))
        check_history(admin, revisions)
        check_order(deployment, admin)
        maintain("jobs", "runJobs.php")
        check_pages(admin)
        expect("the exceptions that MediaWiki logged", exceptions.read_text() if exceptions.exists() else "", "")

    return scenario


APPLICATION = Application(install)
