package report

import (
	"fmt"
	"image/color"
	"slices"
	"strings"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"

	"carillon/run"
)

// machinePanel is the part of a chart that shows the machines of a run. It is drawn under the loss, over the same steps.
type machinePanel struct {
	rows []*machineRow // the rows from top to bottom
}

// machineRow shows a node, the leader, or the checkpoints.
type machineRow struct {
	name  string
	spans []stepSpan          // the steps that the node has trained
	marks []run.TimelineEvent // the events, each drawn with the symbol of its kind
}

// stepSpan is the range of steps (from, to].
type stepSpan struct{ from, to uint64 }

const (
	maxNodeRows   = 32 // Further nodes share one row.
	maxNameLength = 16 // Names with more characters are shortened.
	rowHeight     = vg.Length(16)
	gap           = 10 // the space beside a label, in points
)

// symbols are the marks of the events, in the order of the legend.
var symbols = []struct {
	label string
	kinds []run.TimelineEventKind
	ink   color.Color
	shape draw.GlyphDrawer
}{
	{label: "lost", kinds: []run.TimelineEventKind{run.NodeLost, run.LeaderKilled}, ink: red, shape: boldCross{}},
	{label: "joined", kinds: []run.TimelineEventKind{run.NodeJoined}, ink: green, shape: draw.PyramidGlyph{}},
	{label: "left", kinds: []run.TimelineEventKind{run.NodeLeft}, ink: gray, shape: draw.SquareGlyph{}},
	{label: "elected", kinds: []run.TimelineEventKind{run.LeaderElected}, ink: blue, shape: draw.RingGlyph{}},
	{label: "saved", kinds: []run.TimelineEventKind{run.CheckpointSaved}, ink: gray, shape: draw.BoxGlyph{}},
}

// newMachinePanel arranges a timeline in rows. The nodes that still train are drawn up to lastStep.
func newMachinePanel(timeline run.Timeline, lastStep uint64) machinePanel {
	var panel machinePanel
	leader := &machineRow{name: "leader"}
	checkpoints := &machineRow{name: "checkpoints"}

	for i, event := range timeline {
		switch event.Kind {
		case run.NodeJoined:
			row := panel.nodeRow(event.Name)
			row.spans = append(row.spans, spanOf(event, timeline[i+1:], lastStep))
			if event.Step > 0 {
				row.marks = append(row.marks, event)
			}

		case run.NodeLeft, run.NodeLost:
			row := panel.nodeRow(event.Name)
			row.marks = append(row.marks, event)

		case run.LeaderKilled, run.LeaderElected:
			leader.marks = append(leader.marks, event)

		case run.CheckpointSaved:
			checkpoints.marks = append(checkpoints.marks, event)
		}
	}

	for _, row := range []*machineRow{leader, checkpoints} {
		if len(row.marks) > 0 {
			panel.rows = append(panel.rows, row)
		}
	}
	return panel
}

// nodeRow returns the row of a node, and adds it if necessary.
func (m *machinePanel) nodeRow(name string) *machineRow {
	// The row at index maxNodeRows, if it exists, is shared by all nodes that came too late to get their own.
	for i, row := range m.rows {
		if row.name == name || i == maxNodeRows {
			return row
		}
	}

	row := &machineRow{name: name}
	if len(m.rows) == maxNodeRows {
		row.name = "other nodes"
	}
	m.rows = append(m.rows, row)
	return row
}

// spanOf returns the steps from a node's join to the first later event that ends its work.
func spanOf(joined run.TimelineEvent, later run.Timeline, lastStep uint64) stepSpan {
	end := lastStep
	for _, event := range later {
		if event.Node == joined.Node || event.Kind == run.JobEnded {
			end = event.Step
			break
		}
	}

	// After a rollback to an older checkpoint, the end can precede the join. The span is then empty.
	return stepSpan{from: joined.Step, to: max(joined.Step, end)}
}

// height returns the height of the rows and the legend, or 0 if there is nothing to draw.
func (m machinePanel) height() vg.Length {
	if len(m.rows) == 0 {
		return 0
	}
	return vg.Length(len(m.rows)+2) * rowHeight
}

// drawUnder draws the plot of the loss on the upper part of a canvas, and the panel under it.
func (m machinePanel) drawUnder(loss *plot.Plot, canvas draw.Canvas) {
	text := loss.Y.Tick.Label
	text.Font.Size = 10

	// The plot and the panel share the X axis. Extend it to the last event, and leave room on its left for the rows' names.
	var nameWidth vg.Length
	loss.X.Min = 0
	for _, row := range m.rows {
		nameWidth = max(nameWidth, text.Width(shortName(row.name))+1.5*gap)
		for _, mark := range row.marks {
			loss.X.Max = max(loss.X.Max, float64(mark.Step))
		}
	}

	upper := draw.Crop(canvas, 0, 0, m.height(), 0)
	upper.Min.X += max(0, nameWidth-loss.DataCanvas(upper).Min.X)
	loss.Draw(upper)

	area := loss.DataCanvas(upper)
	xOf := func(step uint64) vg.Length { return min(area.X(loss.X.Norm(float64(step))), area.Max.X) }
	isUsed := map[string]bool{}

	for i, row := range m.rows {
		y := m.height() - vg.Length(i+1)*rowHeight + rowHeight/4
		canvas.FillText(text, vg.Point{X: area.Min.X - gap, Y: y}, shortName(row.name))
		canvas.StrokeLine2(draw.LineStyle{Color: pale, Width: 0.5}, area.Min.X, y, area.Max.X, y)

		for _, span := range row.spans {
			canvas.StrokeLine2(draw.LineStyle{Color: pale, Width: 10}, xOf(span.from), y, xOf(span.to), y)
		}

		for _, symbol := range symbols {
			for _, mark := range row.marks {
				if slices.Contains(symbol.kinds, mark.Kind) {
					canvas.DrawGlyph(glyph(symbol.ink, symbol.shape), vg.Point{X: xOf(mark.Step), Y: y})
					isUsed[symbol.label] = true
				}
			}
		}
	}

	drawLegend(canvas, text, area.Max.X, isUsed)
}

// drawLegend draws the symbols whose labels are in isUsed, on one line that ends at rightEdge.
func drawLegend(canvas draw.Canvas, text draw.TextStyle, rightEdge vg.Length, isUsed map[string]bool) {
	at := vg.Point{X: rightEdge, Y: rowHeight * 3 / 4}
	for _, symbol := range slices.Backward(symbols) {
		if isUsed[symbol.label] {
			canvas.FillText(text, at, symbol.label)
			at.X -= text.Width(symbol.label) + gap
			canvas.DrawGlyph(glyph(symbol.ink, symbol.shape), at)
			at.X -= 1.4 * gap
		}
	}
}

// shortName omits the middle of a long name, because machine names tend to differ in their prefix or their suffix.
func shortName(name string) string {
	letters := []rune(name)
	if len(letters) <= maxNameLength {
		return name
	}
	return string(letters[:maxNameLength/2-1]) + "…" + string(letters[len(letters)-maxNameLength/2:])
}

func glyph(ink color.Color, shape draw.GlyphDrawer) draw.GlyphStyle {
	return draw.GlyphStyle{Color: ink, Shape: shape, Radius: 4}
}

// boldCross draws a cross with thicker lines than draw.CrossGlyph.
type boldCross struct{}

// DrawGlyph implements draw.GlyphDrawer.
func (boldCross) DrawGlyph(canvas *draw.Canvas, style draw.GlyphStyle, at vg.Point) {
	line := draw.LineStyle{Color: style.Color, Width: 2}
	r := style.Radius

	canvas.StrokeLine2(line, at.X-r, at.Y-r, at.X+r, at.Y+r)
	canvas.StrokeLine2(line, at.X-r, at.Y+r, at.X+r, at.Y-r)
}

// MachineChanges says in words when and why the nodes or the leader of a run have changed. It returns nil if they never have.
func MachineChanges(steps run.Curve, timeline run.Timeline) []string {
	var lines []string
	for _, event := range timeline.AlignedWith(steps) {
		if event.Text == "" {
			continue
		}

		when := "At the start"
		if event.Step > 0 {
			when = fmt.Sprint("After step ", event.Step)
		}
		lines = append(lines, when+", "+strings.Replace(event.Text, " -> ", " → ", 1))
	}

	// A single line describes the first roster, which is not a change.
	if len(lines) == 1 {
		return nil
	}
	return lines
}
