#!/usr/bin/env python3
"""manual.py - generates a program's manual page from its --help output, so that the two cannot differ.

    deploy/manual.py --section N --summary TEXT --version VERSION --see TEXT --output FILE PROGRAM
    deploy/manual.py --markdown --output docs/reference/kvctl.md build/release/bin/kvctl

If --help is only an overview that refers to `PROGRAM help all`, the page is made of that.
"""

import argparse
import os
import re
import subprocess
import sys
import textwrap

ITEM = re.compile(r"^  (\S.*)$")
EXAMPLE = re.compile(r"^ +\$ (.*)$")
COLUMN = re.compile(r"^(.*?\S)(?:\s{2,})(\S.*)$")


def roff(text):
    """Escapes text so that roff prints it literally."""
    text = text.replace("\\", "\\e").replace("-", "\\-")
    return "\\&" + text if text.startswith((".", "'")) else text


class Page:
    """A manual page under construction: its lines, and the state of the current item."""

    def __init__(self):
        self.lines = []
        self.is_item = False
        self.is_described = False

    def add(self, *lines):
        self.lines += lines

    def paragraph(self):
        if self.lines[-1] not in (".PP", "") and not self.lines[-1].startswith(".S"):
            self.add(".PP")
        self.is_item = False

    def unparagraph(self):
        """Removes an empty paragraph."""
        if self.lines[-1] == ".PP":
            self.lines.pop()

    def item(self, head, description):
        if self.is_item and not self.is_described and self.lines[-1].startswith("\\fB"):
            self.add(".TQ")
        else:
            self.unparagraph()
            self.add(".TP")
        self.add("\\fB" + roff(head) + "\\fR")
        self.is_item, self.is_described = True, False
        if description:
            self.describe(description)

    def describe(self, text):
        if self.is_described and text.startswith("takes "):
            self.add(".br")
        self.add(roff(text))
        self.is_described = True

    def continue_head(self, text):
        self.lines[-1] = self.lines[-1][:-len("\\fR")] + " " + roff(text) + "\\fR"

    def body(self, lines):
        """Adds the lines that follow the usage."""
        for at, line in enumerate(lines):
            following = lines[at + 1] if at + 1 < len(lines) else ""
            item = ITEM.match(line)
            if not line.strip():
                self.paragraph()
            elif EXAMPLE.match(line):
                self.add(".br", "\\fI" + roff(line.strip()) + "\\fR")
            elif item:
                columns = COLUMN.match(item.group(1))
                self.item(*(columns.groups() if columns else (item.group(1), "")))
            elif line.startswith(" ") and self.is_item:
                if not self.is_described and len(line) - len(line.lstrip()) < 20:
                    self.continue_head(line.strip())
                else:
                    self.describe(line.strip())
            elif ITEM.match(following):
                self.unparagraph()
                self.add(".SS " + roff(line.strip().rstrip(":")))
                self.is_item = False
            else:
                if self.is_item:
                    self.paragraph()
                self.add(roff(line.strip()))


def make(name, options, text):
    """Returns the page of the program @name, whose --help output is @text."""
    page = Page()
    lines = text.rstrip("\n").split("\n")
    # Skip any lines before the usage: they only repeat the program's name.
    first = next(at for at, line in enumerate(lines) if line.lower().startswith("usage:"))
    page.add(f'.TH {name.upper()} {options.section} "" "FlashKV {options.version}" "FlashKV"', ".SH NAME",
             f"{name} \\- {roff(options.summary)}", ".SH SYNOPSIS", ".nf")
    at = first
    while at < len(lines) and (at == first or lines[at].startswith("  ")):
        page.add(roff(re.sub(r"^usage:\s*", "", lines[at].strip(), flags=re.IGNORECASE)))
        at += 1
    page.add(".fi", ".SH DESCRIPTION")
    page.body(lines[at:])
    page.add(".SH SEE ALSO", roff(options.see), "")
    return "\n".join(page.lines)


def prose(text):
    """Returns a description as a Markdown paragraph, with its options as code and its documents as links."""
    text = re.sub(r"(?<![\w-])--[a-z][a-z-]*|\b\w+://[\w/]+|\bKVCTL_\w+|'~[^']*'|(?<!\S)[+-]@\w+", r"`\g<0>`", text)
    text = re.sub(r"docs/(\w+/([\w-]+)\.md)", r"[\2](../\1)", text)
    return textwrap.fill(text[0].upper() + text[1:].rstrip(".") + ".", 100, break_on_hyphens=False, break_long_words=False)


def code(lines):
    return "```text\n" + "\n".join(lines) + "\n```"


def markdown_command(lines):
    """Returns the section for one command, given its lines in `help all`."""
    examples = [match[1] for match in map(EXAMPLE.match, lines) if match]
    columns = COLUMN.match(lines[0].strip())
    usage, description = ([columns[1]], [columns[2]]) if columns else ([lines[0].strip()], [])
    for line in lines[1:len(lines) - len(examples)]:
        (description if line.startswith(" " * 20) else usage).append(line.strip())
    title = re.match(r"[a-z]+( [a-z]+\b(?!\[))?", usage[0])[0]
    return [f"### {title}", code(["kvctl " + usage[0], *("    " + line for line in usage[1:])]),
            prose(" ".join(description)), "```sh\n" + "\n".join(examples) + "\n```"]


def markdown(name, text):
    """Returns the reference of the program @name, whose `help all` output is @text."""
    usage, *blocks = text.rstrip("\n").split("\n\n")
    parts = [f"# {name}", f"`deploy/manual.py --markdown` generates this page from `{name} help all`.",
             code([usage.removeprefix("usage: ")])]
    for lines in (block.split("\n") for block in blocks):
        if not lines[-1].startswith(" "):
            parts.append(prose(" ".join(lines)))
            continue
        if not lines[0].startswith(" "):
            parts.append("## " + lines.pop(0).rstrip(":"))
        parts += markdown_command(lines) if EXAMPLE.match(lines[-1]) else [code([line[2:] for line in lines])]
    return "\n\n".join(parts) + "\n"


def help_of(program, *arguments):
    done = subprocess.run([program, *arguments], capture_output=True, encoding="utf-8", check=False)
    if done.returncode != 0 or not done.stdout:
        sys.exit(f"{program} {' '.join(arguments)} failed: {done.stderr}")
    return done.stdout


def main():
    parser = argparse.ArgumentParser(description=__doc__.split("\n", maxsplit=1)[0])
    parser.add_argument("--markdown", action="store_true")
    for name in ("section", "summary", "version", "see"):
        parser.add_argument("--" + name, required="--markdown" not in sys.argv)
    parser.add_argument("--output", required=True)
    parser.add_argument("program")
    options = parser.parse_args()
    name = os.path.basename(options.program)
    text = help_of(options.program, "--help")
    if f"`{name} help all`" in text:
        text = help_of(options.program, "help", "all")
    with open(options.output, "w", encoding="utf-8") as file:
        file.write(markdown(name, text) if options.markdown else make(name, options, text))


if __name__ == "__main__":
    main()
