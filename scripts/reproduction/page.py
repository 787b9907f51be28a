"""Findings as a page that needs nothing but itself, and as text."""

import html
import textwrap

from bench import results

from .findings import MISSED

TITLE = "The walkthrough's cluster, predicted and measured"
STYLE = """
:root { color-scheme: light dark }
body { font: 16px/1.5 system-ui, sans-serif; max-width: 72rem; margin: 2rem auto; padding: 0 1rem }
div { overflow-x: auto }
table { border-collapse: collapse; font-variant-numeric: tabular-nums }
td, th { padding: .15rem .7rem; text-align: right; white-space: nowrap }
td:first-child, th:first-child { text-align: left; white-space: normal; padding-left: 0 }
tr:has(td:first-child:not(:empty)) { border-top: 1px solid #8885 }
.good, .doubt, .bad { padding: .5rem 1rem; font-weight: 600 }
.good { background: #2a52 } .doubt, .missed { background: #e903 } .bad { background: #e224 }
"""


def verdicts(findings):
    good = "The cluster kept up and lost nothing. Every broker's bytes are as predicted" + ("." if findings.doubts else ", and so is its CPU.")
    return ([("bad", it) for it in findings.failures] or [("good", good)]) + [("doubt", it) for it in findings.doubts]


def element(name, content, kind=None):
    return f"<{name}{f' class={kind}' if kind else ''}>{html.escape(content)}</{name}>"


def page(findings):
    parts = ['<!doctype html><html lang=en><meta charset=utf-8><meta name=viewport content="width=device-width">', element("title", TITLE)]
    parts += [f"<style>{STYLE}</style>", element("h1", TITLE), *(element("p", it, kind) for kind, it in verdicts(findings))]
    parts.append(element("p", findings.setting()))
    for title, says, (head, *rows) in findings.sections:
        parts += [element("h2", title), element("p", says), "<div><table><tr>" + "".join(element("th", it) for it in head)]
        parts += ["<tr>" + "".join(element("td", it, it.endswith(MISSED) and "missed") for it in row) for row in rows]
        parts.append("</table></div>")
    return "\n".join(parts) + "\n"


def text(findings):
    parts = [TITLE, "\n".join(it for _, it in verdicts(findings)), textwrap.fill(findings.setting(), 120)]
    parts += [f"{title}\n{textwrap.fill(says, 120)}\n{results.table(rows)}" for title, says, rows in findings.sections]
    return "\n\n".join(parts) + "\n"
