"""Runs the quick starts for curl and the browser: `python3 .ci/starts.py PATH/crdt-host [PATH/crdt-web/npm]`.

The page runs only with the second argument, the built npm package. It needs Chromium, on the PATH or in $CHROMIUM.
The README's quick start in Rust is a doctest of crdt-examples.
"""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import ProxyHandler, build_opener

sys.path.append(str(Path(__file__).resolve().parents[1] / "crdt-host/tests"))
from launcher import Host, running  # noqa: E402

DOCS = Path(__file__).resolve().parents[1] / "docs"
HTTP_GUIDE = (DOCS / "http/requests.md").read_text(encoding="utf-8")
BROWSER_GUIDE = (DOCS / "browser/guide.md").read_text(encoding="utf-8")
RUN_HOST = "cargo run --bin crdt-host"
BUILD_PACKAGE = "bash crdt-web/build.sh"

# Uses the page in one frame, and reports the content of a second frame through the host.
VISITOR = """<!doctype html><iframe src="/"></iframe><iframe src="/"></iframe>
<script type="module">
  const find = (frame, name) => frames[frame].document.querySelector(name);
  const shown = (frame) => [find(frame, "button")?.textContent, find(frame, "textarea")?.value];
  async function until(check) {
    while (!check()) await new Promise((done) => setTimeout(done, 20));
  }
  await until(() => shown(0)[0] && shown(1)[0]);
  const before = shown(1);
  find(0, "button").click();
  find(0, "textarea").value += " late";
  find(0, "textarea").dispatchEvent(new InputEvent("input"));
  await until(() => shown(1).every((value, index) => value !== before[index]));
  const headers = { "content-type": "application/json" };
  await fetch("/documents/shown", { method: "PUT", headers, body: JSON.stringify([before, shown(1)]) });
</script>"""


def block(guide: str, info: str) -> list[str]:
    """Returns the lines of a guide's only code block with this text after the backquotes."""
    [code] = re.findall(rf"^```{info}\n(.*?)^```", guide, re.M | re.S)
    return str(code).splitlines()


def expect(found: object, expected: object) -> None:
    if found != expected:
        sys.exit(f"starts: expected {expected!r}, but found {found!r}")


@contextmanager
def host(command: str, folder: Path) -> Iterator[str]:
    """Runs a host on a free port, and yields its URL. The built program takes the place of Cargo."""
    cargo, _, options = command.partition(" -- ")
    expect(cargo, RUN_HOST)
    with running(["crdt-host", *options.split()], cwd=folder) as process:
        yield Host(process).url


def read(url: str) -> object:
    """Returns the value of a document, or None if it is missing."""
    with suppress(HTTPError), build_opener(ProxyHandler({})).open(url) as answer:
        return json.load(answer)
    return None


def check_curl(folder: Path) -> None:
    [start] = block(HTTP_GUIDE, "sh host")
    script = "\n".join(block(HTTP_GUIDE, "sh curl"))
    with host(start, folder) as url:
        answers = subprocess.check_output(["sh", "-ec", script.replace("http://127.0.0.1:8080", url)], text=True)
        expect(read(f"{url}/documents/shop"), {"name": "Corner shop", "note": "Open", "sold": 2})
    stated = script.rpartition("# ")[2]
    expect(answers.strip()[-len(stated) :], stated)


def check_page(folder: Path, package: Path, before: tuple[int, str]) -> None:
    """Runs the page start in `folder`, whose document has the values `before`."""
    names = [os.environ.get("CHROMIUM", "chromium"), "chromium-browser", "google-chrome"]
    chromium = next(filter(shutil.which, names), None) or sys.exit("starts: install Chromium")
    build, *prepare, start = block(BROWSER_GUIDE, "sh quick-start")
    expect(build, BUILD_PACKAGE)
    shutil.copytree(package, folder / "crdt-web/npm")
    subprocess.run(["sh", "-ec", "\n".join(prepare)], cwd=folder, check=True)
    (folder / "site/index.html").write_text("\n".join(block(BROWSER_GUIDE, "html quick-start")), encoding="utf-8")
    (folder / "site/visitor.html").write_text(VISITOR, encoding="utf-8")
    options = ["--headless", "--no-sandbox", "--disable-gpu", "--no-proxy-server", "--log-level=3"]
    options += ["--disable-background-networking", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]
    # The port for a debugger keeps a headless browser running.
    options += [f"--user-data-dir={folder / 'profile'}", "--remote-debugging-port=0"]
    sold, note = before
    with (
        host(start, folder) as url,
        running([chromium, *options, f"{url}/visitor.html"], cwd=folder, start_new_session=True),
    ):
        while (shown := read(f"{url}/documents/shown")) is None:
            time.sleep(0.1)
        expect(shown, [[f"Sold: {sold}", note], [f"Sold: {sold + 1}", f"{note} late"]])
        while read(f"{url}/documents/shop?at=/note") == note:
            time.sleep(0.1)
        expect([read(f"{url}/documents/shop?at=/{key}") for key in ("sold", "note")], [sold + 1, f"{note} late"])


def main() -> None:
    if len(sys.argv) not in (2, 3):
        sys.exit(__doc__)
    # The limit only ends a run that has failed.
    signal.signal(signal.SIGALRM, lambda *_: sys.exit("starts: no result within five minutes"))
    signal.alarm(300)
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as root:
        programs, clone, fresh = (Path(root, name) for name in ("bin", "clone", "fresh"))
        for folder in (programs, clone, fresh):
            folder.mkdir()
        (programs / "crdt-host").symlink_to(Path(sys.argv[1]).resolve(strict=True))
        os.environ["PATH"] = f"{programs}{os.pathsep}{os.environ['PATH']}"
        os.environ.update(CRDT_HOST_HTTP="127.0.0.1:0", CRDT_HOST_LISTEN="127.0.0.1:0", CURL_HOME=root)
        Path(root, ".curlrc").write_text('silent\nshow-error\nfail\nnoproxy = "*"\n')
        check_curl(clone)
        print("starts: curl wrote and read the document")
        if len(sys.argv) == 3:
            check_page(clone, Path(sys.argv[2]), (2, "Open"))
            check_page(fresh, Path(sys.argv[2]), (0, ""))
            print("starts: two pages shared the document, after the start with curl and without it")


if __name__ == "__main__":
    main()
