package nn

import (
	"math"

	"carillon/internal/parallel"
	"carillon/job/rng"
)

// Init fills dst with a parameter's initial value. Any random numbers are derived from key.
type Init func(key rng.Key, dst []float32)

// Zero is the initial value 0.
func Zero(_ rng.Key, dst []float32) { clear(dst) }

// One is the initial value 1.
func One(_ rng.Key, dst []float32) {
	for i := range dst {
		dst[i] = 1
	}
}

// Uniform draws from [-bound, bound).
func Uniform(bound float64) Init {
	return func(key rng.Key, dst []float32) {
		for i := range dst {
			dst[i] = float32(bound * (2*float64(key.Uniform(uint64(i))) - 1))
		}
	}
}

// Normal draws from an approximate normal distribution with mean 0 and the given standard
// deviation.
func Normal(std float64) Init {
	return func(key rng.Key, dst []float32) {
		parallel.Chunks(len(dst), 1<<14, func(from, to int) {
			for i := from; i < to; i++ {
				dst[i] = float32(std * approxNormal(key, uint64(i)))
			}
		})
	}
}

// TruncatedNormal draws from an approximate normal distribution, and redraws values beyond two standard deviations.
func TruncatedNormal(std float64) Init {
	return func(key rng.Key, dst []float32) {
		draws := uint64(0)
		draw := func() float64 {
			x := approxNormal(key, draws)
			draws++
			return x
		}

		for i := range dst {
			x := draw()
			for math.Abs(x) > 2 {
				x = draw()
			}
			dst[i] = float32(std * x)
		}
	}
}

// approxNormal returns the i-th of a series of roughly standard normal numbers: the sum of twelve uniform numbers,
// minus 6. An exact method would need functions such as the logarithm, which round differently on different machines.
func approxNormal(key rng.Key, i uint64) float64 {
	sum := -6.0
	for j := range uint64(12) {
		sum += float64(key.Uniform(12*i + j))
	}
	return sum
}

// InitFromBase fills dst with a parameter's initial value, which it derives from the base
// model and key. The same base model and key give the same bits.
type InitFromBase func(b Base, key rng.Key, dst []float32) error

// Base gives access to the base model for initial values.
type Base interface {
	// Vocab returns the number of tokens.
	Vocab() int
	// Weight returns the values of a base parameter.
	Weight(name string) ([]float32, error)
	// Tokens returns the ids of a text by the base model's tokenizer; special adds the
	// special tokens around it.
	Tokens(text string, special bool) ([]int32, error)
	// Embeddings returns the token embeddings [T, d] of ids.
	Embeddings(ids []int32) ([]float32, error)
	// KeysValues runs the base model on the tokens ids, and returns its attention keys and values
	// [T, 2·layers, H, hd]. The keys of layer l are at index 2l, and its values at 2l+1.
	KeysValues(ids []int32) ([]float32, error)
}

// CopyOf returns an initializer that copies the named parameter of the base model.
func CopyOf(name string) InitFromBase {
	return func(b Base, _ rng.Key, dst []float32) error {
		values, err := b.Weight(name)
		copy(dst, values)
		return err
	}
}
