"""Carry out the command ``hunt``."""

from __future__ import annotations

import argparse
from contextlib import closing
from pathlib import Path

from pyetcd.launch.command import words_of

from ..launched import has_own_flags
from ..probe import ONLY_KUBERNETES, CannotJudge
from ..report.files import must_be_writable, write_reports
from ..terminal import terminal
from .faults.table import FAULTS
from .hunter import Hunter
from .known import Known
from .plan import Plan
from .reports import as_html, as_json, as_junit
from .site.namespaces import enter
from .site.places import NAMES, Site
from .stage import Stage
from .verdict import Verdict


def hunt(arguments: argparse.Namespace) -> int:
    """0: every guarantee was kept, 1: not, 2: could not judge."""
    plan = _plan(arguments)
    enter("pyetcd.conformance.cli", arguments.words, network=plan.members > 1)
    known, verdict = Known(arguments.known), Verdict(arguments.title or ", ".join(plan.servers))
    must_be_writable(arguments)
    if arguments.keep:
        Path(arguments.keep).mkdir(parents=True, exist_ok=True)
    with closing(Site(plan.members)) as site, closing(Stage(site)) as stage:
        plan = _fitted(plan, stage, verdict)
        _hunt(Hunter(stage, verdict, known, arguments.again, arguments.keep), plan, verdict, arguments)
    return int(bool(verdict.finds))


def _plan(given: argparse.Namespace) -> Plan:
    """Raises CannotJudge."""
    members, faults = given.members or len(given.server), tuple(dict.fromkeys(given.only))
    if unknown := set(faults) - set(FAULTS):
        raise CannotJudge(f"no fault is called {min(unknown)}; there are {', '.join(FAULTS)}")
    if given.clients < 1 or given.keys < 1 or given.again < 0:
        raise CannotJudge("--clients and --keys have to be 1 or more, --again 0 or more")
    _check_servers(given.server, members)
    return Plan(
        tuple(given.server), members, faults, given.load, given.clients, given.keys, given.seed, given.kubernetes
    )


def _check_servers(commands: list[str], members: int) -> None:
    if members == 2 or not len(commands) <= members <= len(NAMES):
        raise CannotJudge(f"--members has to be 1, or 3 to {len(NAMES)}, and at least the number of --server")
    for command in commands:
        _check_words(command)
        if has_own_flags(command) and members > 1 and not ("{host}" in command and "{cluster}" in command):
            raise CannotJudge(f"`{command}`: one of several members listens on {{host}} and finds the {{cluster}}")


def _check_words(command: str) -> None:
    try:
        words = words_of(command)
    except ValueError as error:
        raise CannotJudge(f"--server `{command}`: {error}") from None
    if not words or "://" in words[0]:
        raise CannotJudge("--server needs a command: a hunt hurts only servers that it has started")


def _fitted(plan: Plan, stage: Stage, verdict: Verdict) -> Plan:
    fitted, verdict.left_out = stage.fit(plan)
    for line in verdict.omissions():
        terminal().print(line)
    if fitted.kubernetes and not plan.kubernetes:
        terminal().print(ONLY_KUBERNETES)
    return fitted


def _hunt(hunter: Hunter, plan: Plan, verdict: Verdict, arguments: argparse.Namespace) -> None:
    """Hunt, and report the rounds that were judged, whatever has ended the hunt."""
    try:
        hunter.hunt(plan, arguments.seconds)
    except KeyboardInterrupt:
        if not verdict.rounds:
            raise
    finally:
        if verdict.rounds:
            write_reports(arguments, verdict, json=as_json, junit=as_junit, html=as_html)
            outages = hunter.outages.lines() if arguments.outages else ()
            terminal().print("\n".join([*outages, verdict.effort(), verdict.summary()]))
