package infer

import (
	"path/filepath"
	"strings"
	"testing"

	"carillon/backend/backendtest"
	"carillon/export/infertest"
	"carillon/model/decoding"
)

// An encoder-decoder model answers with the text that its session generates, cut at the stop strings. That holds
// with and without beam search.
func TestADecoderAnswers(t *testing.T) {
	be := backendtest.Go(t)
	dir := filepath.Join(t.TempDir(), "base")
	if err := infertest.Make(be, dir, infertest.T5, infertest.Vocab, 1); err != nil {
		t.Fatal(err)
	}
	a := alone(t, be, dir)

	source := a.tok.AddSpecialTokens(a.tok.Encode("the bell rings", nil), nil)
	for _, beams := range []int{1, 3} {
		drawn, err := a.session().Generate([][]int32{source}, decoding.Config{
			MaxNewTokens: 8, StopToken: 259, Strategy: decoding.Strategy{NumBeams: beams, LengthPenalty: 1},
		})
		if err != nil {
			t.Fatal(err)
		}

		want := a.tok.DecodeText(drawn[0])
		if len(want) < 3 {
			t.Fatalf("%d beams: the answer %q is too short to be cut", beams, want)
		}

		stop := want[2:3]
		cut, _, _ := strings.Cut(want, stop)
		for _, tt := range []struct {
			stops []string
			want  string
		}{{nil, want}, {[]string{stop}, cut}} {
			streamed := ""
			w := GenerationConfig{
				MaxNewTokens: 8, StopStrings: tt.stops, Strategy: decoding.Strategy{NumBeams: beams, LengthPenalty: 1},
				OnText: func(_ int, text string) { streamed += text },
			}

			got, err := Generate(t.Context(), []Request{{Model: a, Prompt: "the bell rings"}}, w)
			if err != nil || streamed != got[0].Text {
				t.Fatalf("%d beams, stops %q: %+v, streamed %q, %v", beams, tt.stops, got, streamed, err)
			}

			if beams > 1 && tt.stops != nil {
				// A stop string ends some beams earlier, which changes their ranking.
				if strings.Contains(streamed, stop) {
					t.Errorf("%d beams: the stop %q is in %q", beams, stop, streamed)
				}
			} else if streamed != tt.want {
				t.Errorf("%d beams, stops %q: %q, want %q", beams, tt.stops, streamed, tt.want)
			}
		}
	}

	sampledBeams := GenerationConfig{NumBeams: 2, Temperature: 1}
	_, err := Generate(t.Context(), []Request{{Model: a, Prompt: "bell"}}, sampledBeams)
	if err == nil || !strings.Contains(err.Error(), "2 beams") {
		t.Errorf("beams that draw: %v", err)
	}
}
