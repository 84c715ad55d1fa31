package optim

// Step is one update of AdamW, with everything that it needs besides the vectors.
type Step struct {
	AdamW        *AdamW
	Updates      uint64 // the number of earlier updates
	LearningRate float64
	Clip         float64 // the factor of the mean gradient (see ClipFactor)
	Tokens       float64 // the number by which the sum of the gradients is divided
}

// Factors are the float32 numbers of an update, for another implementation of AdamW's formulas. It must compute them in this order
// to get the bits of Updater:
//
//	x = g·Clip
//	m = flush(Beta1·m + OneMinusBeta1·x)
//	v = flush(Beta2·v + OneMinusBeta2·(x·x))
//	w = flush(w·Keep - StepSize·(m / (√v/Root + Epsilon)))
type Factors struct {
	Clip                 float32
	Beta1, OneMinusBeta1 float32
	Beta2, OneMinusBeta2 float32
	Root, Epsilon        float32

	Keep, StepSize []float32 // for each of the ranges that AdamW.Ranges returns
}

// Ranges divides [from, to) into ranges whose elements share their settings. Neighbors have different settings.
func (a *AdamW) Ranges(from, to int) (all []ParamGroup) {
	a.eachGroup(from, to, func(g ParamGroup) {
		last := len(all) - 1
		if last >= 0 && all[last].Decay == g.Decay && all[last].Rate == g.Rate {
			all[last].To = g.To
		} else {
			all = append(all, g)
		}
	})
	return all
}

// Factors returns the numbers with which the step updates the elements [from, to).
func (s Step) Factors(from, to int) Factors {
	u := s.AdamW.newUpdate(s.Updates, s.LearningRate, s.Clip)
	f := Factors{Clip: u.clip, Beta1: u.b1, OneMinusBeta1: u.c1, Beta2: u.b2, OneMinusBeta2: u.c2, Root: u.root, Epsilon: u.eps}

	for _, g := range s.AdamW.Ranges(from, to) {
		c := u.forGroup(g)
		f.Keep = append(f.Keep, c.keep)
		f.StepSize = append(f.StepSize, c.step)
	}
	return f
}
