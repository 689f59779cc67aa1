"""Prints the names that the library exports, with the public members of classes and the parameters of functions."""

import inspect
import re
from collections.abc import Iterator

import wpd
import wpd.aio


def describe(name: str, value: object) -> Iterator[str]:
    if inspect.isfunction(value):
        parameters = [parameter for parameter in inspect.signature(value).parameters if parameter != "self"]
        yield f"{name}({', '.join(parameters)})"
        return
    yield name
    if not inspect.isclass(value):
        return
    members: dict[str, object] = {}
    for base in reversed(value.__mro__):
        if base.__module__.startswith("wpd"):
            members |= dict.fromkeys(inspect.get_annotations(base))
            members |= dict.fromkeys(re.findall(r"self\.(\w+)(?::.*)? = ", inspect.getsource(base)))
            members |= vars(base)
    for member in members:
        if not member.startswith("_"):
            yield from describe(f"{name}.{member}", members[member])


for module in (wpd, wpd.aio):
    for exported in sorted(module.__all__):
        print(*sorted(describe(f"{module.__name__}.{exported}", getattr(module, exported))), sep="\n")
