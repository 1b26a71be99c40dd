"""Runs generated SQL on PostgreSQL 15 and on Rockpool, and reports where they differ."""

import argparse
import itertools
import random
import sys
import time
from contextlib import ExitStack
from pathlib import Path

from .compare import Counts, Pair, Shrinker
from .generate import Generator
from .grammar import SCENARIOS
from .node import temporary_node
from .self_check import self_check
from .server import Server

FEATURES_WITH_ROLES = {"privileges", "row_security"}
REFERENCE_QUERY = """SELECT current_setting('server_version_num')::int / 10000 = 15 AND datcollate IN ('C', 'C.UTF-8')
                     FROM pg_database WHERE datname = current_database()"""


def feature_list(text: str) -> list[str]:
    if unknown := set(text.split(",")) - set(SCENARIOS):
        raise argparse.ArgumentTypeError(f"no feature {', '.join(unknown)}; there are {', '.join(SCENARIOS)}")
    return text.split(",")


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/sqldiff", description=__doc__, allow_abbrev=False)
    parser.add_argument("--postgres", metavar="URL", required=True, help="an existing PostgreSQL instead of a temporary one")
    parser.add_argument("--rockpool", metavar="URL", help="an existing node instead of a temporary one")
    parser.add_argument("--node", type=Path, default=Path("target/release/rockpool-node"), help="the program to start")
    parser.add_argument("--minutes", type=float, default=10, help="how long to start new cases")
    parser.add_argument("--cases", type=int, help="stop after this many cases")
    parser.add_argument("--seed", type=int, default=random.randrange(10**9), help="the first case's seed (default: random)")
    parser.add_argument("--only", type=feature_list, default=list(SCENARIOS), metavar="FEATURE,...")
    parser.add_argument("--differences", type=int, default=5, help="stop after this many differences")
    parser.add_argument("--shrink-seconds", type=float, default=60, help="how long to shrink each difference")
    return parser.parse_args()


def run_cases(pair: Pair, options: argparse.Namespace) -> int:
    """Returns the number of differences."""
    counts, cases, differences, deadline = Counts(), 0, 0, time.monotonic() + options.minutes * 60
    only = "" if options.only == list(SCENARIOS) else f" ONLY={','.join(options.only)}"
    for seed in itertools.islice(itertools.count(options.seed), options.cases):
        cases, repeat = cases + 1, f"make sqldiff SEED={seed} CASES=1{only}"
        try:
            if found := pair.first_difference(Generator(seed, options.only).case(), counts):
                differences += 1
                print(f"\n-- A difference in {found.statements[-1].feature}. To repeat it: {repeat}")
                print(Shrinker(pair, found, options.shrink_seconds).shrink())
        except Exception as error:
            error.add_note(f"To repeat it: {repeat}")
            raise
        if differences >= options.differences or time.monotonic() > deadline:
            break
    print(f"\n{counts}\n{cases:,} cases from seed {options.seed}: {differences} with a difference")
    return differences


def main() -> None:
    options = parse_arguments()
    with ExitStack() as stack:
        with_roles = not FEATURES_WITH_ROLES.isdisjoint(options.only)
        postgres = stack.enter_context(Server(options.postgres, with_roles))
        if postgres.require(REFERENCE_QUERY).rows != (("t",),):
            sys.exit("The reference must be PostgreSQL 15, in a database with the collation C or C.UTF-8.")
        url = options.rockpool or stack.enter_context(temporary_node(options.node))
        pair = Pair(postgres, stack.enter_context(Server(url, with_roles)))
        if faults := self_check(pair):
            sys.exit("\n".join(faults))
        print(f"The planted differences were detected. Starting at seed {options.seed}.")
        sys.exit(1 if run_cases(pair, options) else 0)


if __name__ == "__main__":
    main()
