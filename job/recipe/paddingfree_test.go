package recipe

import (
	"math"
	"slices"
	"strings"
	"testing"

	"carillon/job"
	"carillon/job/rng"
)

// variedLengths returns lengths from a quarter of the median to four times as much.
func variedLengths(median float64) (lengths []int) {
	for i := range uint64(5000) {
		spread := rng.Key{1}.Uniform(i) + rng.Key{2}.Uniform(i) - 1
		lengths = append(lengths, int(median*math.Pow(4, float64(spread))))
	}
	return lengths
}

func resolveFull(t *testing.T, f Facts, set ...string) (job.Spec, error) {
	t.Helper()
	r, err := New("base", job.Dataset{Path: "data.jsonl"}).With(append([]string{"method=full"}, set...)...)
	if err != nil {
		t.Fatal(err)
	}

	spec, _, err := Resolve(r, f)
	return spec, err
}

func TestLanesArePackedWhereThatSavesWork(t *testing.T) {
	varied := facts(4096, 5000, variedLengths(100), 500)
	experts := varied
	experts.Base.HasExperts = true

	for name, tt := range map[string]struct {
		facts Facts
		set   []string
		want  bool
	}{
		"varied lengths":     {varied, nil, true},
		"equal lengths":      {facts(4096, 5000, slices.Repeat([]int{128}, 5000), 500), nil, false},
		"a narrow model":     {facts(64, 5000, variedLengths(100), 500), nil, false},
		"one example a lane": {varied, []string{"micro_batch_size=1"}, false},
		"very long lanes":    {varied, []string{"micro_batch_size=64"}, false},
		"experts":            {experts, nil, false},
		"a KL penalty":       {varied, []string{"kl_weight=1"}, false},
		"flash attention":    {varied, []string{"flash_attention=true"}, false},
		"turned off":         {varied, []string{"padding_free=false"}, false},
		"turned on":          {experts, []string{"padding_free=true"}, true},
	} {
		s, err := resolveFull(t, tt.facts, tt.set...)
		if err != nil || s.PaddingFree != tt.want || (s.PackedLengths != nil) != tt.want {
			t.Errorf("%s: padding_free %t with %v, %v; want %t", name, s.PaddingFree, s.PackedLengths, err, tt.want)
		}
		if s.PaddingFree && slices.Max(s.PackedLengths) != s.MicroBatchSize*s.LongestBucket() {
			t.Errorf("%s: %v do not end with %d x %d", name, s.PackedLengths, s.MicroBatchSize, s.LongestBucket())
		}
	}
}

func TestPackedLanesAreChecked(t *testing.T) {
	for set, want := range map[string]string{
		"padding_free=true flash_attention=true":    "padding_free: true with flash_attention",
		"padding_free=true sample_packing=true":     "padding_free: true with sample_packing",
		"padding_free=false packed_lengths=4096":    "set padding_free: true",
		"padding_free=true packed_lengths=512":      "a last length of at least",
		"padding_free=true packed_lengths=4096,512": "ascending",
	} {
		_, err := resolveFull(t, facts(4096, 5000, variedLengths(100), 500), strings.Fields(set)...)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v; want %q", set, err, want)
		}
	}
}

func TestTheBatchOfPackedRowsGrowsWithTheData(t *testing.T) {
	for rows, want := range map[int][2]int{500: {8, 1}, 15_000: {8, 2}, 20_000: {8, 4}, 5_000_000: {16, 4}} {
		f := facts(4096, 10*rows, nil, 500)
		f.Tokens.Epoch.Count = rows

		s, err := resolveFull(t, f, "sample_packing=true", "sequence_len=2048")
		if got := [2]int{s.Lanes, s.MicroBatchSize}; err != nil || got != want {
			t.Errorf("%d rows get %v, %v; want %v", rows, got, err, want)
		}
	}
}
