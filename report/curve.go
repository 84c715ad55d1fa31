package report

import (
	"bytes"
	"errors"
	"image/color"

	"carillon/train"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
	"gonum.org/v1/plot/vg/vgsvg"
)

var (
	pale   = color.RGBA{190, 210, 235, 255}
	blue   = color.RGBA{30, 100, 190, 255}
	orange = color.RGBA{225, 110, 20, 255}
)

// font is the one that the layout is made for. Few machines have it, but Arial and Helvetica are as wide.
const font = "Liberation Sans"

// curve draws the losses of all steps as an SVG.
func curve(steps []train.Metrics) ([]byte, error) {
	var trained, heldOut plotter.XYs
	for _, m := range steps {
		trained = append(trained, plotter.XY{X: float64(m.Step), Y: m.Loss})
		if m.EvalLoss != nil {
			heldOut = append(heldOut, plotter.XY{X: float64(m.Step), Y: *m.EvalLoss})
		}
	}
	p := newPlot()
	if err := errors.Join(addTraining(p, trained), addHeldOut(p, heldOut)); err != nil {
		return nil, err
	}
	canvas := vgsvg.New(18*vg.Centimeter, 7*vg.Centimeter)
	p.Draw(draw.Crop(draw.New(canvas), 0, -2*vg.Millimeter, 0, 0)) // a wider font needs room for the last tick
	var out bytes.Buffer
	_, err := canvas.WriteTo(&out)
	return bytes.ReplaceAll(out.Bytes(), []byte(font), []byte(font+",Arial,Helvetica,sans-serif")), err
}

func newPlot() *plot.Plot {
	p := plot.New()
	p.X.Label.Text, p.Y.Label.Text = "step", "loss"
	p.X.Min, p.Legend.Top = 0, true
	for _, style := range []*draw.TextStyle{&p.X.Label.TextStyle, &p.Y.Label.TextStyle, &p.X.Tick.Label, &p.Y.Tick.Label, &p.Legend.TextStyle} {
		style.Font.Variant, style.Font.Size = "Sans", 11
	}
	return p
}

// addTraining draws the loss of each step, and over it their moving mean, because small batches are noisy.
func addTraining(p *plot.Plot, losses plotter.XYs) error {
	each, err := plotter.NewLine(losses)
	if err != nil {
		return err
	}
	mean := &plotter.Line{XYs: movingMean(losses, min(100, len(losses)/20)), LineStyle: draw.LineStyle{Color: blue, Width: 1.5}}
	each.Color = pale
	p.Add(each, mean)
	p.Legend.Add("training  ", mean) // the spaces keep a wider font off the line
	return nil
}

// movingMean replaces each point by its mean with up to n points on either side.
func movingMean(points plotter.XYs, n int) plotter.XYs {
	means := make(plotter.XYs, len(points))
	for i := range points {
		near := points[max(0, i-n):min(len(points), i+n+1)]
		means[i].X = points[i].X
		for _, p := range near {
			means[i].Y += p.Y / float64(len(near))
		}
	}
	return means
}

func addHeldOut(p *plot.Plot, losses plotter.XYs) error {
	line, dots, err := plotter.NewLinePoints(losses)
	if err != nil || len(losses) == 0 {
		return err
	}
	line.Color, dots.Color, dots.Shape = orange, orange, draw.CircleGlyph{}
	p.Add(line, dots)
	p.Legend.Add("held out  ", line, dots)
	return nil
}
