"""Draws the plots of docs/results.md from its tables, and saves them beside it.

    plots.py docs/results.md
"""
import pathlib
import re
import sys

from matplotlib import pyplot

OURS, THEIRS = "#b45f06", "#5f6368"


def read_table(page, first_column):
    """Returns the rows of the one table whose first column has this heading, each as a dict from headings to cells."""
    [table] = [block for block in page.split("\n\n") if block.startswith(f"| {first_column} |")]
    headings, _, *rows = ([cell.strip() for cell in line.split("|")[1:-1]] for line in table.splitlines())
    return [dict(zip(headings, row, strict=True)) for row in rows]


def numbers(cell):
    """Returns the figures of a cell such as "0.67 (0.45 to 0.69)"."""
    return [float(number) for number in re.findall(r"\d+\.\d+", cell)]


def new_panel(labels, unit):
    """Returns a panel with one row for each label, from top to bottom."""
    _, panel = pyplot.subplots(figsize=(8, 0.9 + 0.27 * len(labels)), layout="constrained")
    panel.set_yticks(range(len(labels)), [label.replace("`", "").replace("\\", "") for label in labels])
    panel.set(xlabel=unit, ylim=(len(labels) - 0.4, -0.6))
    panel.spines[["top", "right"]].set_visible(False)
    return panel


def plot_steps(page):
    rows = read_table(page, "Job")
    panel = new_panel([row["Job"] for row in rows], "time of a step, relative to the peer's (lower is faster)")

    for y, row in enumerate(rows):
        median, low, high = numbers(row["Ratio (range of the pairs)"])
        panel.plot([low, high], [y, y], color=OURS)
        panel.plot(median, y, "o", color=OURS)

    panel.axvline(1, color=THEIRS, linestyle="--", linewidth=1)
    panel.set_xlim(left=0)
    return panel.figure


def plot_recovery(page):
    rows = read_table(page, "Failure")
    panel = new_panel([f"{row['Failure']}: {row['Program']}" for row in rows], "seconds until the next step has ended")

    seconds = [numbers(row["Until the next step has ended"])[0] for row in rows]
    colors = [OURS if row["Program"] == "Carillon" else THEIRS for row in rows]
    panel.bar_label(panel.barh(range(len(rows)), seconds, color=colors), fmt="%.1f s", padding=3)
    panel.margins(x=0.1)
    return panel.figure


def main(file):
    pyplot.rcParams.update({"svg.fonttype": "none", "svg.hashsalt": "results", "font.family": "sans-serif"})

    page = file.read_text()
    for name, plot in ("steps", plot_steps), ("recovery", plot_recovery):
        plot(page).savefig(file.with_name(f"results-{name}.svg"), metadata={"Date": None, "Creator": None})


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(pathlib.Path(sys.argv[1]))
