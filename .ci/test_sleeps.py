"""The lint of sleeps refuses each planted sleep, and lets proper waits pass. `lint.sh` runs these tests."""

import pathlib
import subprocess
import sys
import tempfile
import unittest

LINT = pathlib.Path(__file__).with_name("sleeps.py")
REFUSED = [
    "time.sleep(1)",
    "import time as clock; clock.sleep(1)",
    "from time import sleep",
    "from time import sleep as nap",
    "from asyncio import *",
    "asyncio.sleep(1)",
    "pool.submit(time.sleep, 1)",
    "threading.Event().wait(2)",
    "self.ended.wait(timeout=SECONDS)",
    "process.wait(0.5)",
    "wait([future], 0.1)",
    "threading.Timer(1, act)",
    "page.wait_for_timeout(1000)",
    "run('produce; sleep 0.2', shell=True)",
    "run(f'sleep {seconds}', shell=True)",
    "run(['sleep', '1'])",
    "SCRIPT = 'import time; time.sleep(1)'",
    "slow_program = time.sleep(1)",
    "from anyio import sleep",
    "loop.call_later(1, act)",
    "process.wait(PATIENCE_SECONDS / 100)",
    "run(['docker', 'exec', 'kafka', 'sleep', '5'])",
    "run('/bin/sleep', '5')",
    "run('sleep ' + str(seconds))",
    "run('sleep %d' % seconds)",
    """run('sleep "$SECONDS"')""",
]
ALLOWED = [
    "sleep_at_least(1, 'the offsets must grow old', unless=ended)",
    "wait_until(is_ready, pause_seconds=1)",
    "process.wait()",
    "process.wait(2 * PATIENCE_SECONDS)",
    "wait([future])",
    "concurrent.futures.wait(futures)",
    "asyncio.wait(tasks)",
    "process.wait(timeout=None)",
    "'A docstring may mention sleep(1).'",
    "a_program = HEAD + textwrap.dedent('time.sleep(1)')",
    "A_PROGRAM: str = 'time.sleep(1)'",
    "self.sleep(server)",
    "FAULTS = ('kill', 'sleep', 'vanish')",
    "CONSUMER_PROGRAM = 'import time; time.sleep(1)'",
    "test_program = f'{cli} produce; sleep 1'",
    "'The other servers sleep meanwhile.'",
]


def lint(statement):
    with tempfile.TemporaryDirectory() as folder:
        story = pathlib.Path(folder, "story.py")
        story.write_text(f"import os\n{statement}\n")
        return subprocess.run([sys.executable, LINT, story], capture_output=True, text=True, check=False)


class Sleeps(unittest.TestCase):
    def test_a_planted_sleep_is_refused_with_its_line(self):
        for statement in REFUSED:
            with self.subTest(statement):
                ran = lint(statement)
                self.assertEqual(ran.returncode, 1)
                self.assertIn("story.py:2: a fixed wait", ran.stdout)

    def test_proper_waits_pass(self):
        ran = lint("\n".join(ALLOWED))
        self.assertEqual((ran.returncode, ran.stdout, ran.stderr), (0, "", ""))


if __name__ == "__main__":
    unittest.main()
