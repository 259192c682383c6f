#!/usr/bin/env python3
"""expected_failure() accepts only the known symptom, and check.py finds each kind of mismatch."""

import tempfile
import unittest
from pathlib import Path

import check
from known import expected_failure

PROGRAM = f"{check.TESTS}/test_sums.py"
FILES = {
    check.PAGE: f"### Sums are wrong\n\n- Workaround: none.\n- Test: [Sums](../../{PROGRAM})\n",
    check.TOLERATED: 'KNOWN_ISSUE(ERROR, "", is_sum,\n    "Sums are wrong")\n',
    check.INTENDED: '"using/guarantees.md"',
    PROGRAM: "class Sums:\n def test_sum(self):\n  prepare()\n  with expected_failure('3'):\n   self.assertEqual(add(), 2)\n",
}


class ExpectedFailure(unittest.TestCase):
    def test_the_known_symptom_is_accepted(self):
        with expected_failure("3 != 2"):
            self.assertEqual(3, 2)

    def test_a_pass_fails(self):
        with self.assertRaisesRegex(AssertionError, "unexpected pass"), expected_failure("3 != 2"):
            self.assertEqual(2, 2)

    def test_another_symptom_fails(self):
        with self.assertRaisesRegex(AssertionError, "not the known symptom"), expected_failure("3 != 2"):
            self.assertEqual(4, 2)

    def test_an_exception_fails(self):
        with self.assertRaises(OSError), expected_failure("3 != 2"):
            raise OSError("3 != 2")


class Correspondence(unittest.TestCase):
    def problems(self, changes):
        top = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name, text in (FILES | changes).items():
            (top / name).parent.mkdir(parents=True, exist_ok=True)
            (top / name).write_text(text)
        return "\n".join(check.problems(top))

    def test_matching_files_pass_even_if_empty(self):
        self.assertEqual(self.problems({}), "")
        self.assertEqual(self.problems(dict.fromkeys(FILES, "")), "")

    def test_each_mismatch_is_found(self):
        page = FILES[check.PAGE]
        for name, old, new, problem in (
                (check.PAGE, page, "", "exactly one entry"),
                (check.PAGE, page, page * 2, "exactly one entry"),
                (check.PAGE, "are wrong", "differ", "remove the row"),
                (check.PAGE, "Workaround", "Note", "give a workaround"),
                (check.INTENDED, "using/guarantees", "reference/known-issues", "not intended"),
                (PROGRAM, "test_sum", "disabled", "must link"),
                (PROGRAM, "expected_failure", "self.subTest", "always reach"),
                (PROGRAM, "prepare()", "if is_slow: return", "always reach"),
                (PROGRAM, "self.assert", "prepare(); self.assert", "single assertion")):
            with self.subTest(new=new):
                self.assertIn(problem, self.problems({name: FILES[name].replace(old, new)}))


if __name__ == "__main__":
    unittest.main()
