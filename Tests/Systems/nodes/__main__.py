"""python3 -B -m nodes FOLDER (down | NUMBER COMMAND...): ends a kept cluster, or runs a command in one of its nodes."""

import os
import sys
from pathlib import Path

from . import keeper
from .node import Node

match sys.argv[1:]:
    case [folder, "down"]:
        keeper.stop(Path(folder).resolve())
    case [folder, "keep" | "guard" as mode]:
        keeper.run(Path(folder), is_kept=mode == "keep")
    case [folder, number, *command] if number.isdigit() and command:
        os.execvp("nsenter", [*Node(Path(folder).resolve(), int(number)).entry(), *command])
    case _:
        sys.exit(__doc__)
