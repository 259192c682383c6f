"""volume_chart.py - draws the result of `tests/bench/volume growth`."""

import math
from typing import NamedTuple

OWN, PEER, LIMIT = 'stroke="#2b7bba"', 'stroke="#d9822b"', 'stroke="#888" stroke-dasharray="5 4"'
TOP, BOTTOM, WIDTH = 76, 276, 290


class Point(NamedTuple):
    ratio: float  # Data divided by memory.
    rate: float
    p99_ms: float
    usage: float  # The busiest volume's share of its IOPS or its bandwidth, whichever is higher.


def label(x: float, y: float, words: str, anchor: str = "middle") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" text-anchor="{anchor}">{words}</text>'


def panel(left: int, title: str, series: dict[str, list[tuple[float, float]]]) -> list[str]:
    values = [value for line in series.values() for _, value in line]
    scale = [factor * 10.0**power for power in range(-3, 9) for factor in (1, 2, 5)]
    low, high = max(tick for tick in scale if tick < min(values)), min(tick for tick in scale if tick >= max(values))

    def x_of(ratio: float) -> float:
        return left + WIDTH * math.log(2 * ratio, 20)

    def y_of(value: float) -> float:
        return BOTTOM - (BOTTOM - TOP) * math.log(value / low, high / low)

    lines = [label(left + WIDTH / 2, TOP - 12, title), label(left + WIDTH / 2, BOTTOM + 36, "Data / memory")]
    lines += [label(x_of(ratio), BOTTOM + 17, f"{ratio:g}") for ratio in (0.5, 1, 2, 3, 5, 10)]
    for tick in scale[scale.index(low):scale.index(high) + 1]:
        lines += [f'<path d="M{left} {y_of(tick):.0f}h{WIDTH}" stroke="#ddd"/>', label(left - 8, y_of(tick) + 4, f"{tick:,g}", "end")]
    for style, line in series.items():
        points = " ".join(f"{x_of(ratio):.0f},{y_of(value):.0f}" for ratio, value in line)
        lines.append(f'<polyline points="{points}" fill="none" stroke-width="2.5" {style}/>')
    return lines


def chart(own: list[Point], peer: list[Point], peer_name: str) -> str:
    lines = [f'<svg xmlns="http://www.w3.org/2000/svg" width="740" height="{BOTTOM + 48}" font-family="sans-serif" font-size="12" '
             'fill="#222">', '<rect width="100%" height="100%" fill="#fff"/>',
             label(370, 18, "95% GET and 5% SET of 3 KB values, Zipfian keys, 50 clients, volumes of 3,000 IOPS")]
    for x, style, name in ((50, OWN, "FlashKV, three nodes"), (235, PEER, f"{peer_name}, while the data fits"),
                           (455, LIMIT, "The volume's limit for FlashKV's I/O")):
        lines += [f'<path d="M{x} 36h24" stroke-width="2.5" {style}/>', label(x + 30, 40, name, "start")]
    systems = {PEER: peer, OWN: own}
    lines += panel(66, "Requests per second (log scale)", {
        LIMIT: [(point.ratio, point.rate / point.usage) for point in own],
        **{style: [(point.ratio, point.rate) for point in points] for style, points in systems.items()}})
    lines += panel(426, "p99 in ms (log scale)", {style: [(point.ratio, point.p99_ms) for point in points] for style, points in systems.items()})
    return "\n".join([*lines, "</svg>", ""])
