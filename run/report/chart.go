package report

import (
	"bytes"
	"image/color"
	"math"
	"slices"
	"strconv"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
	"gonum.org/v1/plot/vg/vgsvg"

	"carillon/metrics"
)

var (
	pale   = color.RGBA{R: 190, G: 210, B: 235, A: 255}
	blue   = color.RGBA{R: 30, G: 100, B: 190, A: 255}
	orange = color.RGBA{R: 225, G: 110, B: 20, A: 255}
	green  = color.RGBA{R: 40, G: 150, B: 90, A: 255}
	purple = color.RGBA{R: 150, G: 80, B: 170, A: 255}
	red    = color.RGBA{R: 190, G: 50, B: 70, A: 255}
	gray   = color.RGBA{R: 90, G: 90, B: 90, A: 255}

	// inks colors the series of a chart, in turn.
	inks = []color.Color{blue, orange, green, purple, red, gray}
)

// font is the typeface that the layout is computed for. Few machines have it, so the SVG falls back to Arial and
// Helvetica, whose characters have the same widths.
const font = "Liberation Sans"

// Chart is a plot of measurements.
type Chart struct {
	X, Y   string    // labels of the axes
	Ticks  []float64 // positions of the ticks on the X axis, or nil for round numbers
	Names  []string  // labels for X = 0, 1, ... on a categorical axis, whose points are not joined
	Series []Series

	machines machinePanel
	forks    []float64 // the steps after which the run was forked
}

// Series is a sequence of points of one color, joined by a line.
type Series struct {
	Name   string // label in the legend, or "" for none
	Pale   bool   // draw the series as a background for the others
	Dense  bool   // draw only the line, because there are too many points to mark
	Points []Point
}

// Point is a measurement. Its interval is drawn unless Low equals High.
type Point struct {
	X float64
	metrics.Estimate
}

// svg draws the chart as an SVG file.
func (c Chart) svg() ([]byte, error) { return c.draw(18 * vg.Centimeter) }

// HTML draws the chart twice, for wide screens and for phones. The CSS in the template "head" shows one of them.
func (c Chart) HTML() ([]byte, error) {
	wide, err := c.svg()
	if err != nil {
		return nil, err
	}

	narrow, err := c.draw(9 * vg.Centimeter)
	if err != nil {
		return nil, err
	}
	return slices.Concat(withoutDeclaration(wide), withoutDeclaration(narrow)), nil
}

// withoutDeclaration removes the XML declaration of an SVG file.
func withoutDeclaration(svg []byte) []byte {
	if start := bytes.Index(svg, []byte("<svg")); start >= 0 {
		return svg[start:]
	}
	return svg
}

func (c Chart) draw(width vg.Length) ([]byte, error) {
	p := newPlot(c.X, c.Y)
	colored := 0
	for _, s := range c.Series {
		ink := color.Color(pale)
		if !s.Pale {
			ink = inks[colored%len(inks)]
			colored++
		}
		isJoined := c.Names == nil
		if err := s.draw(p, ink, isJoined); err != nil {
			return nil, err
		}
	}

	if err := c.drawForks(p); err != nil {
		return nil, err
	}

	c.layOut(p)
	return c.render(p, width)
}

// drawForks adds a dashed vertical line for each fork.
func (c Chart) drawForks(p *plot.Plot) error {
	for i, step := range c.forks {
		line, err := plotter.NewLine(plotter.XYs{{X: step, Y: p.Y.Min}, {X: step, Y: p.Y.Max}})
		if err != nil {
			return err
		}

		line.Color = gray
		line.Dashes = []vg.Length{4, 3}
		p.Add(line)
		if i == 0 {
			p.Legend.Add("fork  ", line)
		}
	}
	return nil
}

// layOut marks the axes, and leaves room around the points and for the legend.
func (c Chart) layOut(p *plot.Plot) {
	var ticks plot.ConstantTicks
	for _, x := range c.Ticks {
		ticks = append(ticks, plot.Tick{Value: x, Label: strconv.FormatFloat(x, 'g', 6, 64)})
	}
	for i, name := range c.Names {
		ticks = append(ticks, plot.Tick{Value: float64(i), Label: name})
	}
	if n := len(c.Names); n > 0 {
		p.X.Min = -0.5
		p.X.Max = float64(n) - 0.5
	}
	if ticks != nil {
		p.X.Tick.Marker = ticks
	}

	// The charts that set Ticks show rising curves, which end at the top right. Put their legend on the left, so that
	// its dots are not mistaken for data.
	p.Legend.Left = c.Ticks != nil

	height := p.Y.Max - p.Y.Min
	entries := float64(min(1, len(c.forks)))
	for _, s := range c.Series {
		if s.Name != "" {
			entries++
		}
	}
	p.Y.Min -= 0.05 * height
	p.Y.Max += (0.05 + 0.13*entries) * height
}

func (s Series) draw(p *plot.Plot, ink color.Color, joined bool) error {
	if len(s.Points) == 0 {
		return nil
	}

	var points struct {
		plotter.XYs
		plotter.YErrors
	}
	for _, at := range s.Points {
		if at.Low == at.High {
			at.Low, at.High = at.Value, at.Value
		}
		points.XYs = append(points.XYs, plotter.XY{X: at.X, Y: at.Value})
		points.YErrors = append(points.YErrors, struct{ Low, High float64 }{Low: at.Value - at.Low, High: at.High - at.Value})
	}

	line, dots, err := plotter.NewLinePoints(points.XYs)
	if err != nil {
		return err
	}
	bars := &plotter.YErrorBars{XYs: points.XYs, YErrors: points.YErrors, Color: ink, Width: 1}
	line.Color = ink
	line.Width = 1.5
	dots.Color = ink
	dots.Shape = draw.CircleGlyph{}

	var symbol plot.Thumbnailer = line
	if !s.Dense {
		p.Add(bars, dots)
		symbol = dots
	}
	if joined {
		p.Add(line)
	}
	if s.Name != "" {
		p.Legend.Add(s.Name+"  ", symbol) // The spaces leave a gap before the symbol, in case the viewer's font is wider.
	}
	return nil
}

func newPlot(x, y string) *plot.Plot {
	p := plot.New()
	p.X.Label.Text = x
	p.Y.Label.Text = y
	p.X.Tick.Marker = plainTicks{}
	p.Y.Tick.Marker = plainTicks{}
	p.Legend.Top = true
	p.Legend.Padding = 2

	styles := []*draw.TextStyle{&p.X.Label.TextStyle, &p.Y.Label.TextStyle, &p.X.Tick.Label, &p.Y.Tick.Label, &p.Legend.TextStyle}
	for _, style := range styles {
		style.Font.Variant = "Sans"
		style.Font.Size = 11
	}
	return p
}

// plainTicks places the default ticks, and labels them without trailing zeros.
type plainTicks struct{}

func (plainTicks) Ticks(low, high float64) []plot.Tick {
	ticks := plot.DefaultTicks{}.Ticks(low, high)
	for i, t := range ticks {
		if !t.IsMinor() {
			// The default label may have too few digits to differ from the next one.
			ticks[i].Label = strconv.FormatFloat(math.Round(t.Value*1e12)/1e12, 'g', 7, 64)
		}
	}
	return ticks
}

func (c Chart) render(p *plot.Plot, width vg.Length) ([]byte, error) {
	canvas := vgsvg.New(width, 7*vg.Centimeter+c.machines.height())

	// Leave a margin on the right. Otherwise a viewer that substitutes a wider font would clip the last tick's label.
	area := draw.Crop(draw.New(canvas), 0, -2*vg.Millimeter, 0, 0)

	if len(c.machines.rows) == 0 {
		p.Draw(area)
	} else {
		// The plot fills only its own area, so paint the background of the machine panel too.
		canvas.SetColor(p.BackgroundColor)
		canvas.Fill(area.Path())
		c.machines.drawUnder(p, area)
	}

	var out bytes.Buffer
	_, err := canvas.WriteTo(&out)
	return bytes.ReplaceAll(out.Bytes(), []byte(font), []byte(font+",Arial,Helvetica,sans-serif")), err
}
