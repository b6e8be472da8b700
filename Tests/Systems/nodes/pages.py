"""The commands of the manual's pages, and terminals that run them as they are printed."""

import re
import time
import uuid
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from .node import Job, Node
from .waiting import Failure, tail


@dataclass
class Command:
    text: str
    # The lines that the page shows below it.
    output: list[str] = field(default_factory=list)

    def is_whole(self) -> bool:
        document = re.search(r"(?<!<)<<(?!<)-? *['\"]?(\w+)", self.text)
        return self.text.split("\n")[-1] == document[1] if document else not self.text.endswith(("\\", "|"))

    def replacing(self, values: Mapping[str, str] | None) -> "Command":
        """With what a reader would replace: examples of IDs, times and addresses."""
        lines = [self.text, *self.output]
        for example, value in (values or {}).items():
            lines = [line.replace(example, value) for line in lines]
        return Command(lines[0], lines[1:])

    def compare(self, printed: str) -> None:
        """The page's lines must be among the printed ones, in their order. `…` stands for any text."""
        lines = iter(printed.splitlines())
        for shown in self.output:
            pattern = ".*".join(r"\s+".join(map(re.escape, re.split(" +", part))) for part in shown.strip().split("…"))
            if shown.strip() not in ("", "…") and not any(re.fullmatch(pattern, line.strip()) for line in lines):
                raise Failure(f"`{self.text}` does not print `{shown}`, but:\n{tail(printed, 30)}")


class Page:
    def __init__(self, path: Path) -> None:
        self.path = path
        self.sections: dict[str, list[list[Command]]] = {}
        section: list[list[Command]] = []
        parts = re.split(r"^( *)```.*\n((?:.*\n)*?)\1```$", path.read_text(), flags=re.MULTILINE)
        for prose, indent, code in zip(parts[::3], parts[1::3], parts[2::3], strict=False):
            for heading in re.findall(r"^#+ (.*)", prose, re.MULTILINE):
                section = self.sections.setdefault(heading, [])
            if block := parse([line.removeprefix(indent) for line in code.splitlines()]):
                section.append(block)

    def blocks(self, heading: str) -> list[list[Command]]:
        """The blocks with commands between this heading and the next one of any level."""
        if not self.sections.get(heading):
            raise Failure(f"{self.path.name} has no commands under `{heading}`")
        return self.sections[heading]

    def commands(self, heading: str) -> list[Command]:
        return [command for block in self.blocks(heading) for command in block]


def parse(lines: Sequence[str]) -> list[Command]:
    """`$ ` begins a command. It goes on after a `\\` or `|`, and to the end of a here-document."""
    commands: list[Command] = []
    for line in lines:
        if commands and not commands[-1].is_whole():
            commands[-1].text += "\n" + line
        elif line.startswith("$ "):
            commands.append(Command(line[2:]))
        elif commands:
            commands[-1].output.append(line)
    return commands


class Terminal:
    """A shell on a node, which keeps its variables and functions, and answers questions with yes."""

    def __init__(self, node: Node) -> None:
        self.node, self.state = node, node.folder / f"terminal-{uuid.uuid4().hex}"
        self.state.touch()

    def start(self, command: Command, values: Mapping[str, str] | None = None) -> Job:
        text = command.replacing(values).text
        print(f"{time.strftime('%T')} {self.node.name}$ {text}\n", end="", flush=True)
        save = f"{{ export -p; declare -f; }} >{self.state}.$$; mv {self.state}.$$ {self.state}"
        return self.node.start(f". {self.state}; set -a\n{text}\n[ $? = 0 ]; {save}", "yes\n", name=text)

    def run(self, commands: Sequence[Command], values: Mapping[str, str] | None = None, seconds: float = 600) -> str:
        """Each command must succeed within the time, and print what the page shows. Returns all their output."""
        outputs: list[str] = []
        for command in commands:
            outputs.append(self.start(command, values).wait(seconds))
            command.replacing(values).compare(outputs[-1])
        return "".join(outputs)
