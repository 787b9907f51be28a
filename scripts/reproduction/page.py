"""Findings as a page that needs nothing but itself, and as text."""

import html
import textwrap

from bench import results

from .findings import MISSED, Chart, amount

TITLE = "The reference estimate, predicted and measured"
KINDS = ("predicted", "measured")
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
section { display: grid; grid-template-columns: repeat(auto-fit, minmax(min(100%, 19rem), 1fr)); gap: 1rem 2rem; margin: 1rem 0 }
figure { margin: 0 } svg { width: 100%; font-size: 12px; fill: currentColor }
.predicted { fill: #999 } .measured { fill: #1f77d6 }
@media (max-width: 40rem) { table { font-size: .85rem } td, th { padding: .15rem .35rem } th { white-space: normal } }
"""


def verdicts(findings):
    good = "The cluster kept up and lost no records. Every broker's byte rates match the prediction" + ("." if findings.doubts else ", and so does its CPU use.")
    return ([("bad", it) for it in findings.failures] or [("good", good)]) + [("doubt", it) for it in findings.doubts]


def element(name, content, kind=None):
    return f"<{name}{f' class={kind}' if kind else ''}>{html.escape(content)}</{name}>"


def chart(figure: Chart) -> str:
    """Two horizontal bars per broker, predicted above measured, on an axis that starts at zero."""
    left, width, bar = 60, 200, 13
    longest = max(max(values) for _, *values in figure.bars) or 1
    marks = [f'<rect class="{kind}" x="{x}" y="2" width="12" height="12"/><text x="{x + 16}" y="12">{kind}</text>' for kind, x in zip(KINDS, (left, left + 90))]
    top = 24
    for name, *values in figure.bars:
        marks.append(f'<text y="{top + bar + 4}">{html.escape(name)}</text>')
        for kind, value in zip(KINDS, values):
            length = width * value / longest
            marks.append(f'<rect class="{kind}" x="{left}" y="{top}" width="{length:.0f}" height="{bar - 1}"/>')
            marks.append(f'<text x="{left + length + 4:.0f}" y="{top + bar - 3}">{amount(value, figure.unit)}</text>')
            top += bar
        top += 6
    return f'<figure><figcaption>{element("b", figure.title)}</figcaption><svg viewBox="0 0 340 {top}">{"".join(marks)}</svg></figure>'


def page(findings):
    parts = ['<!doctype html><html lang=en><meta charset=utf-8><meta name=viewport content="width=device-width">', element("title", TITLE)]
    parts += [f"<style>{STYLE}</style>", element("h1", TITLE), *(element("p", it, kind) for kind, it in verdicts(findings))]
    parts.append(element("p", findings.setting()))
    for title, says, (head, *rows), charts in findings.sections:
        parts += [element("h2", title), element("p", says)]
        parts += ["<section>", *map(chart, charts), "</section>"] if charts else []
        parts.append("<div><table><tr>" + "".join(element("th", it) for it in head))
        parts += ["<tr>" + "".join(element("td", it, it.endswith(MISSED) and "missed") for it in row) for row in rows]
        parts.append("</table></div>")
    return "\n".join(parts) + "\n"


def text(findings):
    parts = [TITLE, "\n".join(it for _, it in verdicts(findings)), textwrap.fill(findings.setting(), 120)]
    parts += [f"{title}\n{textwrap.fill(says, 120)}\n{results.table(rows)}" for title, says, rows, _ in findings.sections]
    return "\n\n".join(parts) + "\n"
