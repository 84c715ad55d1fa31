package report

import (
	"errors"

	"carillon/train"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg/draw"
)

// Curve draws the losses of all steps as an SVG.
func Curve(steps []train.Metrics) ([]byte, error) {
	var trained, validation plotter.XYs
	for _, m := range steps {
		trained = append(trained, plotter.XY{X: float64(m.Step), Y: m.Loss})
		if m.EvalLoss != nil {
			validation = append(validation, plotter.XY{X: float64(m.Step), Y: *m.EvalLoss})
		}
	}
	p := newPlot("step", "loss")
	p.X.Min = 0
	if err := errors.Join(addTraining(p, trained), addValidation(p, validation)); err != nil {
		return nil, err
	}
	return render(p)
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

func addValidation(p *plot.Plot, losses plotter.XYs) error {
	line, dots, err := plotter.NewLinePoints(losses)
	if err != nil || len(losses) == 0 {
		return err
	}
	line.Color, dots.Color, dots.Shape = orange, orange, draw.CircleGlyph{}
	p.Add(line, dots)
	p.Legend.Add("held out  ", line, dots)
	return nil
}
