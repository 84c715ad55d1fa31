package job

import (
	"cmp"
	"math"
)

// Scale standardizes the targets of a regression: the model is trained on (y - Mean) / Std, so that the same
// settings work whether y is in cents or in millions. The zero value changes nothing.
type Scale struct {
	Mean float32 `json:"mean"`
	Std  float32 `json:"std"` // root mean square of y - Mean; 0 means 1
}

// Factor returns the standard deviation, or 1 for the zero Scale.
func (s Scale) Factor() float64 { return float64(cmp.Or(s.Std, 1)) }

// Standardize returns (y - Mean) / Std.
func (s Scale) Standardize(y float64) float64 { return (y - float64(s.Mean)) / s.Factor() }

// InUnit converts a standardized value back to the targets' original unit: z*Std + Mean.
func (s Scale) InUnit(z float64) float64 { return float64(z*s.Factor()) + float64(s.Mean) }

// Loss converts a squared error of unstandardized targets to the loss that training minimizes: squared / Std².
func (s Scale) Loss(squared float64) float64 { return squared / s.Factor() / s.Factor() }

// Near reports whether two scales probably describe the same unit: their standard deviations differ by at most a
// factor of 3, and their means by at most two standard deviations of s. It returns false if o is the zero Scale.
func (s Scale) Near(o Scale) bool {
	ratio := float64(o.Std) / s.Factor()
	return ratio >= 1.0/3 && ratio <= 3 && math.Abs(s.Standardize(float64(o.Mean))) <= 2
}
