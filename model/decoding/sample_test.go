package decoding

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"carillon/job/rng"
)

func TestSamplingFollowsTheProbabilities(t *testing.T) {
	logits := []float32{1, 3, 2, 0}
	measure := func(p Strategy) (shares [4]float64) {
		const n = 20000
		for i := range n {
			shares[p.next(logits, []int32{0}, i)] += 1.0 / n
		}
		return shares
	}

	softmax := func(temperature float64, tokens ...int) (want [4]float64) {
		sum := 0.0
		for _, i := range tokens {
			want[i] = math.Exp(float64(logits[i]) / temperature)
			sum += want[i]
		}
		for i := range want {
			want[i] /= sum
		}
		return want
	}

	for name, tt := range map[string]struct {
		p    Strategy
		want [4]float64
	}{
		"greedy":        {Strategy{}, [4]float64{0, 1, 0, 0}},
		"temperature 1": {Strategy{Temperature: 1, Seed: 3}, softmax(1, 0, 1, 2, 3)},
		"temperature 3": {Strategy{Temperature: 3, Seed: 3}, softmax(3, 0, 1, 2, 3)},
		"top-k":         {Strategy{Temperature: 1, TopK: 2, Seed: 5}, softmax(1, 1, 2)},
		"top-p":         {Strategy{Temperature: 1, TopP: 0.7, Seed: 7}, softmax(1, 1, 2)}, // 0.64, 0.24, 0.09, 0.03
		"top-p of one":  {Strategy{Temperature: 1, TopP: 0.1}, [4]float64{0, 1, 0, 0}},
	} {
		got := measure(tt.p)
		for i := range got {
			if math.Abs(got[i]-tt.want[i]) > 0.012 {
				t.Errorf("%s: shares %v, want %v", name, got, tt.want)
				break
			}
		}
	}
}

func TestARepetitionIsPenalised(t *testing.T) {
	logits := []float32{2, 1.5, -0.5, -0.6}
	for _, tt := range []struct {
		text []int32
		want int32
	}{{[]int32{3}, 0}, {[]int32{0}, 1}, {[]int32{0, 1}, 0}} { // 2/1.6 = 1.25, 1.5/1.6 = 0.94
		if got := (Strategy{RepetitionPenalty: 1.6}).next(logits, tt.text, 0); got != tt.want {
			t.Errorf("after %v comes %d, want %d", tt.text, got, tt.want)
		}
	}

	if got := (Strategy{RepetitionPenalty: 2}).next([]float32{-1, -1.5}, []int32{0}, 0); got != 1 {
		t.Errorf("a negative logit is not made smaller: %d", got)
	}
}

func TestBadSamplingIsRefused(t *testing.T) {
	for want, p := range map[string]Strategy{
		"temperature -1":         {Temperature: -1},
		"top-p 1.5":              {Temperature: 1, TopP: 1.5},
		"top-k -1":               {Temperature: 1, TopK: -1},
		"repetition penalty NaN": {RepetitionPenalty: math.NaN()},
		"temperature 0":          {TopK: 5},
	} {
		if err := p.Check(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want one with %q", p, err, want)
		}
	}
}

// Equal logits are ordered by token id, and an impossible token is no candidate.
func TestTokensAreInOrder(t *testing.T) {
	inf := float32(math.Inf(1))
	nan := float32(math.NaN())
	logits := []float32{nan, -2, 0, 3, float32(math.Copysign(0, -1)), -inf, 4, 3, -1, 1e-40}

	var got []int32
	for _, c := range (Strategy{Temperature: 1, TopK: 20}).candidates(logits, 0) {
		got = append(got, c.token)
	}
	if want := []int32{6, 3, 7, 9, 2, 4, 8, 1}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}

	for _, broken := range [][]float32{{nan, nan}, {-inf, -inf}, {inf, 1}} {
		for _, p := range []Strategy{{Temperature: 1}, {Temperature: 1, TopK: 1}, {Temperature: 1, TopP: 0.5}} {
			p.next(broken, nil, 0) // It must not panic.
		}
	}
}

// randomLogits returns the logits of a vocabulary in which a few tokens are likely, as a language model gives them.
func randomLogits(n int, seed uint64) []float32 {
	r := rand.New(rand.NewPCG(seed, 0))
	logits := make([]float32, n)
	for i := range logits {
		logits[i] = float32(2 * r.ExpFloat64())
	}
	return logits
}

// The bins give the token that sorting the whole vocabulary would give.
func TestSamplingEqualsAFullSort(t *testing.T) {
	for seed := range uint64(300) {
		logits := randomLogits(500, seed)
		p := Strategy{
			Temperature: 0.5 + float64(seed%4),
			TopK:        []int{0, 0, 7, 900}[seed/4%4],
			TopP:        []float64{0, 0.9}[seed/16%2],
			Seed:        seed,
		}

		order := make([]int, len(logits))
		for i := range order {
			order[i] = i
		}
		slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(logits[b], logits[a]) })
		order = order[:min(len(order), cmp.Or(p.TopK, len(order)))]

		var sums []float64
		sum := 0.0
		for _, token := range order {
			sum += math.Exp(float64(logits[token]) / p.Temperature)
			sums = append(sums, sum)
		}
		if p.TopP > 0 {
			last, _ := slices.BinarySearch(sums, p.TopP*sum)
			sum = sums[last]
		}

		at, _ := slices.BinarySearch(sums, sum*float64(rng.NewKey(seed, rng.ForSampling, 0).Uniform(0)))
		if got := p.next(logits, nil, 0); int(got) != order[at] {
			t.Errorf("%+v: token %d, want %d", p, got, order[at])
		}
	}
}

func BenchmarkSampling(b *testing.B) {
	logits := randomLogits(49152, 1)

	for name, p := range map[string]Strategy{
		"all":   {Temperature: 1},
		"top-k": {Temperature: 1, TopK: 50},
		"top-p": {Temperature: 1, TopP: 0.9},
	} {
		b.Run(name, func(b *testing.B) {
			for i := 0; b.Loop(); i++ {
				p.next(logits, nil, i)
			}
		})
	}
}
