"""plot.py - line plots as SVG. The same figures give the same bytes. There is no background, and all colours are of
middle brightness, so one file serves light and dark pages."""

import dataclasses
import math
from xml.sax.saxutils import escape

WIDTH = 800
INK = "#788391"
COLOURS = ("#2f81f7", "#d9730d", "#2da44e", "#a371f7", "#d6499b")
GOAL = "#e5534b"
LEFT, RIGHT, TOP, BOTTOM = 58, 22, 52, 46  # room around the frame of a panel
MARKED_POINTS_MAX = 20
LETTER_WIDTH = 6.8


@dataclasses.dataclass
class Line:
    name: str
    points: list
    colour: int | None = None  # by default its place in the panel
    is_dashed: bool = False


@dataclasses.dataclass
class Axis:
    """Linear ones begin at 0. `ticks` gives the labels by value, where round numbers will not do."""

    title: str
    is_log: bool = False
    ticks: dict | None = None


@dataclasses.dataclass
class Panel:
    x: Axis
    y: Axis
    lines: list
    goal: float | None = None  # a level
    spans: tuple = ()  # (from, to, name) along x


def short(number):
    for size, letter in ((1e6, "M"), (1e3, "k")):
        if number >= size:
            return f"{number / size:g}{letter}"
    return f"{number:g}"


def round_ticks(values, is_log):
    if is_log:
        first = math.floor(math.log10(min(values, default=1)))
        last = max(first + 1, math.ceil(math.log10(max(values, default=1))))
        return [10.0**power for power in range(first, last + 1)]
    high = max(values, default=0) or 1
    unit = 10.0 ** math.floor(math.log10(high / 6))
    step = next(unit * times for times in (1, 2, 5, 10, 20) if unit * times * 6 >= high)
    return [step * count for count in range(math.ceil(high / step - 1e-9) + 1)]


class Ruler:
    """Places the values of an axis between two coordinates."""

    def __init__(self, axis, values, begin, end):
        self.ticks = axis.ticks or {tick: short(tick) for tick in round_ticks(values, axis.is_log)}
        self.bend = math.log10 if axis.is_log else float
        bent = [self.bend(value) for value in (*self.ticks, *values)]
        self.low, self.begin = min(bent), begin
        self.slope = (end - begin) / (max(bent) - self.low or 1)

    def __call__(self, value):
        return round(self.begin + (self.bend(value) - self.low) * self.slope, 1)


def text(x, y, words, anchor="start", more=""):
    return f'<text x="{x:g}" y="{y:g}" text-anchor="{anchor}"{more}>{escape(words)}</text>'


def stroke(path, colour, more=""):
    return f'<path d="{path}" fill="none" stroke="{colour}"{more}/>'


def draw_panel(panel, left, top, width, height):
    x0, x1, y0, y1 = left + LEFT, left + width - RIGHT, top + height - BOTTOM, top + TOP
    # A logarithmic axis has no place for 0.
    shown = [[(x, y) for x, y in line.points if (x > 0 or not panel.x.is_log) and (y > 0 or not panel.y.is_log)]
             for line in panel.lines]
    levels = [] if panel.goal is None else [panel.goal]
    across = Ruler(panel.x, [x for points in shown for x, _ in points], x0, x1)
    up = Ruler(panel.y, [y for points in shown for _, y in points] + levels, y0, y1)
    yield text(left + 8, top + 16, panel.y.title, more=' font-weight="bold"')
    yield text((x0 + x1) / 2, y0 + 35, panel.x.title, "middle")
    for begin, end, name in panel.spans:
        yield (f'<rect x="{across(begin):g}" y="{y1}" width="{max(1, across(end) - across(begin)):.1f}" '
               f'height="{y0 - y1}" opacity=".2"/>')
        yield text(across(begin) + 3, y1 + 13, name)
    for value, label in up.ticks.items():
        yield stroke(f"M{x0} {up(value):g}H{x1}", INK, ' opacity=".3"')
        yield text(x0 - 7, up(value) + 4, label, "end")
    for value, label in across.ticks.items():
        yield stroke(f"M{across(value):g} {y0}v4", INK)
        yield text(across(value), y0 + 18, label, "middle")
    yield stroke(f"M{x0} {y1}V{y0}H{x1}", INK)
    legend = []
    for place, (line, points) in enumerate(zip(panel.lines, shown)):
        colour = COLOURS[place if line.colour is None else line.colour]
        is_marked = len(points) <= MARKED_POINTS_MAX
        style = f' stroke-width="{2 if is_marked else 1}"' + (' stroke-dasharray="6 4"' if line.is_dashed else "")
        legend.append((line.name, colour, style))
        if points:
            yield stroke("M" + " ".join(f"{across(x):g} {up(y):g}" for x, y in points), colour, style)
        for x, y in points if is_marked else ():
            yield f'<circle cx="{across(x):g}" cy="{up(y):g}" r="3" fill="{colour}"/>'
    for level in levels:
        legend.append(("goal", GOAL, ' stroke-width="1.5" stroke-dasharray="2 3"'))
        yield stroke(f"M{x0} {up(level):g}H{x1}", *legend[-1][1:])
    at = left + 8
    for name, colour, style in legend:
        yield stroke(f"M{at} {top + 31}h16", colour, style)
        yield text(at + 20, top + 35, name)
        at += round(30 + LETTER_WIDTH * len(name))


def draw(title, rows):
    """The text of an SVG file. `rows` is a list of lists of panels."""
    height = 280 if len(rows) == 1 else 240
    parts = [f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height * len(rows)}" '
             f'viewBox="0 0 {WIDTH} {height * len(rows)}" font-family="sans-serif" font-size="12" fill="{INK}" '
             'stroke-linejoin="round" role="img">', f"<title>{escape(title)}</title>"]
    for down, panels in enumerate(rows):
        width = WIDTH // len(panels)
        for place, panel in enumerate(panels):
            parts += draw_panel(panel, place * width, down * height, width, height)
    return "\n".join([*parts, "</svg>", ""])
