"""Random documents and queries, with a brute-force model of their matches and BM25STD scores.

A query is a pair: its text in dialect 2, and a function that returns the score of a document, or None if it does not match.
"""

import fnmatch
import functools
import math

STEMS = {"red": "red", "green": "green", "fox": "fox", "foxes": "fox", "fog": "fog", "fogs": "fog", "fogged": "fog",
         "forest": "forest", "pony": "poni", "ponies": "poni", "f\u00f6g": "f\u00f6g"}
WORDS = list(STEMS)
WEIGHTS = {"text": 1, "title": 3}
SCHEMA = ("ON JSON PREFIX 1 doc: SCHEMA $.tag AS tag TAG $.n AS n NUMERIC $.text AS text TEXT $.title AS title TEXT WEIGHT 3 NOSTEM "
          "$.place AS place GEO $.v AS v VECTOR FLAT 6 TYPE FLOAT32 DIM 40 DISTANCE_METRIC L2").split()
EARTH_RADIUS_KM = 6372.797560856


def random_place(chance):
    return chance.choice([-179, 0, 179]) + chance.uniform(-1, 1), chance.choice([0, 70]) + chance.uniform(-1, 1)


def document(chance):
    longitude, latitude = random_place(chance)
    return {"tag": chance.choice("abcd"), "n": chance.randrange(50), "text": " ".join(chance.choices(WORDS, k=chance.randint(1, 7))),
            "title": chance.choice(WORDS), "place": f"{longitude},{latitude}", "v": [chance.randrange(4) for _ in range(40)]}


def words_of(value):
    return [(field, word) for field in WEIGHTS for word in value[field].split()]


def kilometers(one, other):
    x1, y1, x2, y2 = (math.radians(float(degrees)) for degrees in (*one, *other))
    return EARTH_RADIUS_KM * math.acos(math.sin(y1) * math.sin(y2) + math.cos(y1) * math.cos(y2) * math.cos(x1 - x2))


@functools.cache
def edits(one, other):
    if not one or not other:
        return len(one + other)
    return min(edits(one[1:], other) + 1, edits(one, other[1:]) + 1, edits(one[1:], other[1:]) + (one[0] != other[0]))


def union(parts):
    def score(value):
        found = [each for part in parts if (each := part(value)) is not None]
        return sum(found) if found else None
    return score


def intersection(parts):
    def score(value):
        found = [part(value) for part in parts]
        return None if None in found else sum(found)
    return score


def condition(passes):
    return lambda value: 0 if passes(value) else None


class Oracle:
    def __init__(self, documents, chance):
        self.documents, self.chance, self.scores_tags = list(documents), chance, False
        self.average = sum(len(words_of(value)) for value in self.documents) / len(self.documents)

    def term(self, fields, words, following=()):
        """Any of the words in the fields, if the `following` ones come next."""
        total = len(self.documents)
        found = min(total, sum(len(words & set(value[field].split())) for value in self.documents for field in fields))
        idf = math.log(1 + (total - found + 0.5) / (found + 0.5))

        def score(value):
            texts = [(WEIGHTS[field], tuple(value[field].split())) for field in fields]
            frequency = sum(weight for weight, text in texts for at, word in enumerate(text)
                            if word in words and text[at + 1:][:len(following)] == following)
            return idf * 2.2 * frequency / (frequency + 0.3 + 0.9 * len(words_of(value)) / self.average) if frequency else None
        return score

    def anywhere(self, words, following=()):
        return self.term(WEIGHTS, set(words), following)

    def stemmed(self, word):
        stem = STEMS[word]
        inflections = {each for each in WORDS if STEMS[each] == stem != each}
        return union([self.anywhere([word]), self.term(["text"], {stem} - {word}), self.term(["text"], inflections)])

    def word(self):
        word = self.chance.choice(WORDS)
        return self.chance.choice([word, word.upper(), f"{word}?", f"#{word},"]), self.stemmed(word)

    def phrase(self):
        first, *rest = self.chance.choices(WORDS, k=self.chance.randint(1, 2))
        return f'"{first} {" ".join(rest)}"', self.anywhere([first], tuple(rest))

    def pattern(self):
        word = self.chance.choice(WORDS)
        pattern = self.chance.choice([f"{word[:3]}*", f"*{word[-2:]}", f"*{word[1:3]}*", f"{word[0]}?*{word[-1]}"])
        return f"w'{pattern}'" if "?" in pattern else pattern, self.anywhere(fnmatch.filter(WORDS, pattern))

    def fuzzy(self):
        word, marks = self.chance.choice(WORDS)[self.chance.randrange(2):], "%" * self.chance.randint(1, 3)
        return f"@text:{marks}{word}{marks}", self.term(["text"], {each for each in WORDS if edits(word, each) <= len(marks)})

    def proximity(self):
        pair = [self.chance.choice(["red", "fogs"]), self.chance.choice(["fox", "pony"])]
        slop, in_order = self.chance.randrange(3), self.chance.random() < 0.5

        def is_near(value):
            first, second = ([at for at, (field, each) in enumerate(words_of(value))
                              if each == word or (field == "text" and STEMS[each] == STEMS[word])] for word in pair)
            return any(0 < (b - a if in_order else abs(b - a)) <= slop + 1 for a in first for b in second)
        return (f"({'/'.join(pair)})=>{{$slop: {slop}; $inorder: {in_order}}}",
                intersection([*map(self.stemmed, pair), condition(is_near)]))

    def tags(self):
        tags, weight = self.chance.sample("abcde", 2), self.scores_tags
        found = sum(value["tag"] in tags for value in self.documents)
        idf = math.log(1 + (len(self.documents) - found + 0.5) / (found + 0.5))

        def score(value):
            return weight * idf * 2.2 / (1.3 + 0.9 * len(words_of(value)) / self.average) if value["tag"] in tags else None
        return f"@tag:{{{'|'.join(tags)}}}", score

    def weighted_tags(self):
        text, score = self.with_scored_tags(self.tags)
        return f"{text}=>{{$weight: 2.5}}", lambda value: None if (found := score(value)) is None else 2.5 * found

    def with_scored_tags(self, generate):
        outer, self.scores_tags = self.scores_tags, True
        query = generate()
        self.scores_tags = outer
        return query

    def numbers(self):
        low = self.chance.randrange(50)
        return f"@n:[({low} {low + 9}]", condition(lambda value: low < value["n"] <= low + 9)

    def circle(self):
        centre, radius = random_place(self.chance), self.chance.choice([40, 150, 4400])
        return (f"@place:[{centre[0]} {centre[1]} {radius} km]",
                condition(lambda value: kilometers(centre, value["place"].split(",")) <= radius))

    def query(self, depth=3):
        if depth == 0 or self.chance.random() < 0.3:
            return self.chance.choice([self.word, self.phrase, self.pattern, self.fuzzy, self.proximity, self.tags, self.numbers,
                                       self.circle, self.weighted_tags])()
        left, first = self.query(depth - 1)
        operator = self.chance.choice("&|~-")
        if operator == "-":
            return f"-({left})", condition(lambda value: first(value) is None)
        if operator == "~":
            right, optional = self.with_scored_tags(lambda: self.query(depth - 1))
            return f"({left} ~{right})", intersection([first, lambda value: optional(value) or 0])
        right, second = self.query(depth - 1)
        return (f"({left} {right})", intersection([first, second])) if operator == "&" else (f"({left} | {right})", union([first, second]))
