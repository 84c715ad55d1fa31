package bert

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/internal/hub"
	"carillon/internal/tokenizer"
	"carillon/nn"
)

var published = flag.Bool("published", false, "fetch models from the Hugging Face Hub (make e2e SUITE=reference)")

// miniTexts has the outputs of transformers for some texts with all-MiniLM-L6-v2.
type miniTexts struct {
	IDs   [][]int32 `json:"input_ids"`
	Mask  [][]int32 `json:"attention_mask"`
	Texts []struct {
		Text   string    `json:"text"`
		Tokens int       `json:"tokens"`
		Mean   []float32 `json:"mean_first16"`
		First  []float32 `json:"cls_first16"`
		Pooled []float32 `json:"pooler_first16"`
	} `json:"texts"`
}

// A real BERT with 22 million parameters gives transformers' tokens and vectors for real
// texts.
func TestMiniLMMatchesTheReference(t *testing.T) {
	if !*published {
		t.Skip("with -published only (make e2e SUITE=reference)")
	}
	want := readMiniTexts(t)

	repo, _ := hub.ParseName(hub.Model, "sentence-transformers/all-MiniLM-L6-v2")
	snapshot, err := hub.New(t.Output()).Resolve(t.Context(), repo)
	if err != nil {
		t.Fatal(err)
	}
	dir := snapshot.Dir
	err = snapshot.Fetch(t.Context(), func(path string) bool {
		return slices.Contains([]string{"config.json", "model.safetensors", "tokenizer.json", "tokenizer_config.json"}, path)
	})
	if err != nil {
		t.Fatal(err)
	}

	config, err := os.ReadFile(filepath.Join(dir, "config.json"))
	if err != nil {
		t.Fatal(err)
	}
	m, err := ParseConfig(config)
	if err != nil {
		t.Fatal(err)
	}

	params := values{}
	for name, bits := range read(t, filepath.Join(dir, "model.safetensors")) {
		if m.UnusedReason(name) == "" {
			params[m.ParamName(name)] = floats(bits)
		}
	}
	checkTokens(t, dir, want)

	b := batch{rows: len(want.IDs), ids: slices.Concat(want.IDs...), mask: slices.Concat(want.Mask...)}
	got := params.compute(t, b, func(p nn.Params, s nn.Sequence, ids *Node) []*Node {
		s.X = m.Embed(p, ids)
		x := m.Hidden(p, s)
		return []*Node{x, m.features(p, x)}
	})

	d := m.HiddenSize
	length := len(want.IDs[0])
	for i, text := range want.Texts {
		states := got[0][i*length*d:]
		near(t, fmt.Sprintf("mean of %q", text.Text), mean(states, text.Tokens, d)[:16], text.Mean, 2e-5)
		near(t, fmt.Sprintf("first state of %q", text.Text), states[:16], text.First, 2e-5)
		near(t, fmt.Sprintf("pooled vector of %q", text.Text), got[1][i*d:][:16], text.Pooled, 2e-5)
	}
}

func readMiniTexts(t *testing.T) (want miniTexts) {
	t.Helper()
	data, err := os.ReadFile("../../model/testdata/minilm.json")
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(data, &want); err != nil {
		t.Fatal(err)
	}
	return want
}

// checkTokens compares the ids that the model's tokenizer gives the texts.
func checkTokens(t *testing.T, dir string, want miniTexts) {
	t.Helper()
	tok, err := tokenizer.Open(dir, "BertTokenizer")
	if err != nil {
		t.Fatal(err)
	}

	for i, text := range want.Texts {
		if got := tok.AddSpecialTokens(tok.Encode(text.Text, nil), nil); !slices.Equal(got, want.IDs[i][:text.Tokens]) {
			t.Errorf("%q is %v, want %v", text.Text, got, want.IDs[i][:text.Tokens])
		}
	}
}

// mean returns the mean [d] of the first n of states [T, d].
func mean(states []float32, n, d int) []float32 {
	sum := make([]float64, d)
	for i, x := range states[:n*d] {
		sum[i%d] += float64(x)
	}

	out := make([]float32, d)
	for i := range out {
		out[i] = float32(sum[i] / float64(n))
	}
	return out
}
