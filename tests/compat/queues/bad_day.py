"""What the steps of test_bad_day.py for Celery and RQ have in common."""

import os
import secrets
import sys
import time


def perform(number, text=""):
    with open(os.environ["RUNS"], "a", encoding="ascii") as file:
        file.write(f"{number}\n")
    while os.path.exists(f"{os.environ['RUNS']}.{number}"):
        time.sleep(0.02)
    return text.upper()


def random_text(size):
    return secrets.token_urlsafe(size)[:size]


def main(*steps):
    {step.__name__: step for step in steps}[sys.argv[1]](*map(int, sys.argv[2:]))
    print("ok")
