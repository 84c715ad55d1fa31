package report

import (
	"bytes"
	"cmp"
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
	pale = color.RGBA{
		R: 190,
		G: 210,
		B: 235,
		A: 255,
	}
	blue = color.RGBA{
		R: 30,
		G: 100,
		B: 190,
		A: 255,
	}
	orange = color.RGBA{
		R: 225,
		G: 110,
		B: 20,
		A: 255,
	}
	green = color.RGBA{
		R: 40,
		G: 150,
		B: 90,
		A: 255,
	}
	purple = color.RGBA{
		R: 150,
		G: 80,
		B: 170,
		A: 255,
	}
	red = color.RGBA{
		R: 190,
		G: 50,
		B: 70,
		A: 255,
	}
	gray = color.RGBA{
		R: 90,
		G: 90,
		B: 90,
		A: 255,
	}

	// inks colors the series of a chart, in turn.
	inks = []color.Color{blue, orange, green, purple, red, gray}
)

// font is the one that the layout is made for. Few machines have it, but Arial and Helvetica are as wide.
const font = "Liberation Sans"

// Chart is a plot of measurements.
type Chart struct {
	X, Y   string    // what the axes show
	Ticks  []float64 // the values of X that are marked; nil: round numbers
	Names  []string  // instead of Ticks: the names of the places X = 0, 1, ...; the points are then not joined
	Series []Series

	machines machinePanel
}

// Series is points of one color, joined by a line.
type Series struct {
	Name   string // in the legend; "": not in it
	Pale   bool   // it is only the background of the others
	Dense  bool   // it has too many points to mark, so only its line is drawn
	Points []Point
}

// Point is a measurement. Its interval is drawn unless Low equals High.
type Point struct {
	X float64
	metrics.Estimate
}

// SVG draws the chart.
func (c Chart) SVG() ([]byte, error) { return c.draw(18 * vg.Centimeter) }

// HTML draws the chart twice, for wide screens and for phones. The style of the template head shows one of them.
func (c Chart) HTML() ([]byte, error) {
	wide, err1 := c.SVG()
	narrow, err2 := c.draw(9 * vg.Centimeter)
	return slices.Concat(withoutDeclaration(wide), withoutDeclaration(narrow)), cmp.Or(err1, err2)
}

// withoutDeclaration removes the XML declaration of an SVG file.
func withoutDeclaration(svg []byte) []byte { return svg[max(0, bytes.Index(svg, []byte("<svg"))):] }

func (c Chart) draw(width vg.Length) ([]byte, error) {
	p := newPlot(c.X, c.Y)
	colored := 0
	for _, s := range c.Series {
		ink := color.Color(pale)
		if !s.Pale {
			ink = inks[colored%len(inks)]
			colored++
		}
		if err := s.draw(p, ink, c.Names == nil); err != nil {
			return nil, err
		}
	}
	c.layOut(p)
	return c.render(p, width)
}

// layOut marks the axes, and leaves room around the points and for the legend.
func (c Chart) layOut(p *plot.Plot) {
	var ticks plot.ConstantTicks
	for _, x := range c.Ticks {
		ticks = append(ticks, plot.Tick{Value: x, Label: strconv.FormatFloat(x, 'g', 6, 64)})
	}
	for i, name := range c.Names {
		ticks = append(ticks, plot.Tick{Value: float64(i), Label: name})
		p.X.Min = -0.5
		p.X.Max = float64(i) + 0.5
	}
	if ticks != nil {
		p.X.Tick.Marker = ticks
	}
	p.Legend.Left = c.Ticks != nil // such curves rise, and a dot of the legend would look like their end
	height := p.Y.Max - p.Y.Min
	entries := 0.0
	for _, s := range c.Series {
		if s.Name != "" {
			entries++
		}
	}
	p.Y.Min -= 0.05 * height
	p.Y.Max += (0.05 + 0.13*entries) * height
}

func (s Series) draw(p *plot.Plot, ink color.Color, joined bool) error {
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
	if err != nil || len(s.Points) == 0 {
		return err
	}
	bars := &plotter.YErrorBars{XYs: points.XYs, YErrors: points.YErrors, LineStyle: draw.LineStyle{Color: ink, Width: 1}}
	line.Color, line.Width, dots.Color, dots.Shape = ink, 1.5, ink, draw.CircleGlyph{}
	var symbol plot.Thumbnailer = line
	if !s.Dense {
		p.Add(bars, dots)
		symbol = dots
	}
	if joined {
		p.Add(line)
	}
	if s.Name != "" {
		p.Legend.Add(s.Name+"  ", symbol) // the spaces keep a wider font off the symbol
	}
	return nil
}

func newPlot(x, y string) *plot.Plot {
	p := plot.New()
	p.X.Label.Text, p.Y.Label.Text, p.Legend.Top, p.Legend.Padding = x, y, true, 2
	p.X.Tick.Marker, p.Y.Tick.Marker = plainTicks{}, plainTicks{}
	for _, style := range []*draw.TextStyle{
		&p.X.Label.TextStyle, &p.Y.Label.TextStyle, &p.X.Tick.Label, &p.Y.Tick.Label, &p.Legend.TextStyle,
	} {
		style.Font.Variant = "Sans"
		style.Font.Size = 11
	}
	return p
}

// plainTicks are the usual ticks, without zeros after the point.
type plainTicks struct{}

func (plainTicks) Ticks(low, high float64) []plot.Tick {
	ticks := plot.DefaultTicks{}.Ticks(low, high)
	for i, t := range ticks {
		if !t.IsMinor() { // the usual label may have too few digits to differ from the next
			ticks[i].Label = strconv.FormatFloat(math.Round(t.Value*1e12)/1e12, 'g', 7, 64)
		}
	}
	return ticks
}

func (c Chart) render(p *plot.Plot, width vg.Length) ([]byte, error) {
	canvas := vgsvg.New(width, 7*vg.Centimeter+c.machines.height())
	area := draw.Crop(draw.New(canvas), 0, -2*vg.Millimeter, 0, 0) // a wider font needs room for the last tick

	if len(c.machines.rows) == 0 {
		p.Draw(area)
	} else {
		// A plot paints only its own background.
		canvas.SetColor(p.BackgroundColor)
		canvas.Fill(area.Path())
		c.machines.drawUnder(p, area)
	}

	var out bytes.Buffer
	_, err := canvas.WriteTo(&out)
	return bytes.ReplaceAll(out.Bytes(), []byte(font), []byte(font+",Arial,Helvetica,sans-serif")), err
}
