"""command_survey.py - ordinary requests at ordinary sizes, and the chart of their costs."""

import html
import math
import random
import statistics

from command_cases import Command, fill, member, places, text

R = "__rand_int__"  # redis-benchmark replaces it with 12 digits.
LIMITER = ("redis.call('ZREMRANGEBYSCORE', KEYS[1], 0, 5) redis.call('ZADD', KEYS[1], ARGV[1], ARGV[1]) "
           "redis.call('PEXPIRE', KEYS[1], 600000) return redis.call('ZCARD', KEYS[1])")

# The name, the range of R, and the request.
ROWS = [
    ("GET, 200 bytes", 10_000, f"GET s:{R}"),
    ("GET, 50 KB of HTML", 1, "GET page"),
    ("MGET of 50", 10_000, "MGET" + f" s:{R}" * 50),
    ("SET EX", 100_000, f"SET e:{R} {text(200)} EX 600"),
    ("MSET of 10", 100_000, "MSET" + f" m:{R} {text(100)}" * 10),
    ("INCR", 1000, f"INCR c:{R}"),
    ("EXPIRE", 10_000, f"EXPIRE s:{R} 6000"),
    ("SCAN COUNT 100", 1, "SCAN 0 COUNT 100"),
    ("HGETALL of 10", 1, "HGETALL small"),
    ("HGETALL of 50", 1, "HGETALL record"),
    ("HGET", 100_000, f"HGET hash {R}"),
    ("HSET of 20 new fields", 10**9, f"HSET n:{R} " + " ".join(f"f{at} {text(100, at)}" for at in range(20))),
    ("HINCRBY", 1000, f"HINCRBY counts {R} 1"),
    ("HSCAN COUNT 100", 1, "HSCAN hash 0 COUNT 100"),
    ("LRANGE of 100", 1, "LRANGE list 0 99"),
    ("LINDEX", 1, "LINDEX list 5000"),
    ("LREM without a match", 1, "LREM list 1 none"),
    ("LMOVE", 1, "LMOVE list list RIGHT LEFT"),
    ("SMEMBERS of 500", 1, "SMEMBERS tags"),
    ("SINTER of 500", 1, "SINTER tags tags2"),
    ("SISMEMBER", 100_000, f"SISMEMBER set {R}"),
    ("SRANDMEMBER", 1, "SRANDMEMBER set"),
    ("SUNIONSTORE of 500", 1, "SUNIONSTORE out tags tags2"),
    ("ZREVRANGE of 100", 1, "ZREVRANGE board 0 99 WITHSCORES"),
    ("ZRANK", 100_000, f"ZRANK board {R}"),
    ("ZINCRBY", 100_000, f"ZINCRBY board 7 {R}"),
    ("ZCOUNT", 1, "ZCOUNT board 1000 900000"),
    ("ZUNIONSTORE of 500", 1, "ZUNIONSTORE zout 2 z1 z2"),
    ("GEOSEARCH", 1, "GEOSEARCH places FROMLONLAT 13.5 52.5 BYRADIUS 3 km ASC COUNT 20"),
    ("XRANGE of 100", 1, "XRANGE stream - + COUNT 100"),
    ("XADD MAXLEN", 1, f"XADD capped MAXLEN ~ 1000 * body {text(100)}"),
    ("PUBLISH", 1, f"PUBLISH channel {text(100)}"),
    ("rate limiter script", 300, f'EVAL "{LIMITER}" 1 limit:{R} {R}'),
    ("GETBIT, 1 MB", 1, "GETBIT bitmap 4000000"),
    ("BITCOUNT, 1 MB", 1, "BITCOUNT bitmap"),
    ("GETRANGE, 1 MB", 1, "GETRANGE blob 500000 500100"),
    ("PFADD", 10**9, f"PFADD visitors {R}"),
    ("PFCOUNT", 1, "PFCOUNT visitors"),
    ("PFCOUNT of 2", 1, "PFCOUNT visitors visitors2"),
    ("APPEND, 200 KB", 1, "APPEND log 0123456789"),
    ("BITFIELD INCRBY, 1 MB", 1, "BITFIELD bitmap INCRBY u1 4000000 1"),
]


def data() -> list[Command]:
    generator = random.Random(1)
    return [
        *fill("MSET", 10_000, lambda at: [f"s:{member(at)}", text(200, at)]),
        ["SET", "page", "".join(f"<li class=row>{text(16, at)}</li>" for at in range(1500))],
        ["SETBIT", "bitmap", 8_000_000, 1], ["SETRANGE", "bitmap", 0, generator.randbytes(1_000_000).decode("latin-1")],
        ["SET", "log", text(200_000)], ["SET", "blob", text(1_000_000)],
        *fill("PFADD visitors", 20_000, lambda at: [at]), *fill("PFADD visitors2", 20_000, lambda at: [-at]),
        *fill("HSET small", 10, lambda at: [at, text(20, at)]), *fill("HSET record", 50, lambda at: [at, text(100, at)]),
        *fill("HSET hash", 100_000, lambda at: [member(at), text(100, at)]),
        *fill("RPUSH list", 10_000, lambda at: [text(100, at)]),
        *fill("SADD tags", 500, lambda at: [f"t{at}"]), *fill("SADD tags2", 500, lambda at: [f"t{2 * at}"]),
        *fill("SADD set", 100_000, lambda at: [member(at)]),
        *fill("ZADD board", 100_000, lambda at: [generator.randrange(10**6), member(at)]),
        *fill("ZADD z1", 500, lambda at: [at, f"m{at}"]), *fill("ZADD z2", 500, lambda at: [at, f"m{2 * at}"]),
        *places("places", 20_000, 1),
        *(["XADD", "stream", "*", "body", text(100, at)] for at in range(10_000)),
        *(["XADD", "capped", "*", "body", text(100, at)] for at in range(1000)),
    ]


def summary(ratios: dict[str, float]) -> str:
    ratio, name = min((ratio, name) for name, ratio in ratios.items())
    return f"Geometric mean {statistics.geometric_mean(ratios.values()):.2f}; worst row {ratio:.2f} ({name})"


def chart(ratios: dict[str, float], peer: str) -> str:
    """An SVG image with a bar for each row, from 1 to its ratio on a logarithmic axis."""
    width, left, right, top, row_height = 720, 210, 670, 72, 16
    bottom = top + row_height * len(ratios)
    low, high = math.floor(math.log2(min(0.5, *ratios.values()))), math.ceil(math.log2(max(2, *ratios.values())))

    def x_of(ratio: float) -> int:
        return round(left + (right - left) * (math.log2(ratio) - low) / (high - low))

    def label(x: int, y: int, anchor: str, words: str) -> str:
        return f'<text x="{x}" y="{y}" text-anchor="{anchor}">{html.escape(words, quote=False)}</text>'

    lines = [f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{bottom + 12}" font-family="sans-serif" '
             'font-size="12" fill="#222">', '<rect width="100%" height="100%" fill="#fff"/>',
             label(width // 2, 20, "middle", f"CPU time per request: {peer} / FlashKV's leader. Above 1, FlashKV needs less."),
             label(width // 2, 38, "middle", summary(ratios))]
    for tick in (2.0**power for power in range(low, high + 1)):
        lines += [f'<path d="M{x_of(tick)} {top - 4}V{bottom}" stroke="#ddd"/>', label(x_of(tick), top - 9, "middle", f"{tick:.3g}")]
    for at, (name, ratio) in enumerate(sorted(ratios.items(), key=lambda row: -row[1])):
        y = top + at * row_height
        color, gap, anchor = ("#2b7bba", 4, "start") if ratio >= 1 else ("#d9822b", -4, "end")
        lines += [label(left - 40, y + 12, "end", name), label(x_of(ratio) + gap, y + 12, anchor, f"{ratio:.2f}"),
                  f'<path d="M{x_of(1)} {y + 8}H{x_of(ratio)}" stroke="{color}" stroke-width="11"/>']
    return "\n".join([*lines, "</svg>", ""])
