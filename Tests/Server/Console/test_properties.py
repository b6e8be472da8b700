from pathlib import Path

from harness import ConsoleTest


class PropertyTests(ConsoleTest):
    def test_parsers_and_formats(self):
        self.open(self.start(), "users")
        for seed in (1, 2, 3):
            failures = self.page.evaluate((Path(__file__).parent / "properties.js").read_text(), seed)
            self.assertEqual(failures[:5], [], f"seed {seed}")
