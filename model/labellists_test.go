package model

import (
	"encoding/json"
	"math"
	"os"
	"strings"
	"testing"

	"carillon/backend/backendtest"
	"carillon/job/rng"
	"carillon/job/tasks"
	"carillon/methods"
	"carillon/shard"
)

// labelListCase is a case of testdata/labellists.py.
type labelListCase struct {
	Model                string
	Task                 tasks.Task
	Tokens, Mask, Labels []int32
	Loss                 float64
	Gradients            map[string][2]float64 // each gradient's norm, and its dot product with wave
}

func wave(i int) float64 { return math.Sin(float64(i+1)) / 10 }

func TestSeveralLabelsAndTokenLabelsMatchTransformers(t *testing.T) {
	var cases []labelListCase
	text, err := os.ReadFile("testdata/labellists.json")
	if err != nil || json.Unmarshal(text, &cases) != nil || len(cases) == 0 {
		t.Fatalf("%d cases: %v", len(cases), err)
	}

	for _, c := range cases {
		t.Run(c.Model+" "+string(c.Task), func(t *testing.T) {
			s, in := c.start(t)
			grad := make([]float32, s.Size())
			if loss, err := s.Gradient(in, rng.Key{}, grad); err != nil || math.Abs(float64(loss)-c.Loss) > 1e-5*c.Loss {
				t.Fatalf("loss %v (%v), want %v", loss, err, c.Loss)
			}
			c.checkGradients(t, s.Params(), grad)
		})
	}
}

// start returns a session with the case's head, and its batch.
func (c labelListCase) start(t *testing.T) (*Session, shard.Batch) {
	m := openModel(t, backendtest.Go(t), c.Model)
	s := startTask(t, m, methods.Full{}, task{name: c.Task, outputs: 3}.forArchitecture(m.arch))

	flat := s.Initial()
	for _, p := range s.Params() {
		if !methods.InHead(p.Name) {
			continue
		}
		for i := range elements(p.Shape) {
			flat[p.Offset+i] = float32(wave(i))
		}
	}
	if err := s.Upload(flat); err != nil {
		t.Fatal(err)
	}

	in := shard.Batch{Rows: 2, Len: len(c.Tokens) / 2, Tokens: c.Tokens, Mask: c.Mask, Labels: c.Labels}
	if c.Task == tasks.MultiLabel {
		in.Labels = nil
		in.Targets = c.Labels
	}
	return s, in
}

func (c labelListCase) checkGradients(t *testing.T, params []Param, grad []float32) {
	if len(params) != len(c.Gradients) {
		t.Errorf("%d parameters, want %d", len(params), len(c.Gradients))
	}

	for _, p := range params {
		var square, dot float64
		for i, g := range grad[p.Offset:][:elements(p.Shape)] {
			square += float64(g * g)
			dot += float64(g) * wave(i)
		}

		want, ok := c.Gradients[p.Name]
		if off := max(math.Abs(math.Sqrt(square)-want[0]), math.Abs(dot-want[1])); !ok || !(off <= 1e-5*want[0]+1e-6) {
			t.Errorf("%s: length %v and product %v, want %v", p.Name, math.Sqrt(square), dot, want)
		}
	}
}

func TestLabelsOutsideTheHeadAreRefused(t *testing.T) {
	for _, tt := range []struct {
		task   tasks.Task
		labels []int32
		want   string
	}{
		{tasks.MultiLabel, []int32{0, 1}, "2 rows has 2 targets for 3 labels"},
		{tasks.MultiLabel, []int32{0, 1, 0, 0, 2, 0}, "target 1 of row 1 is 2"},
		{tasks.TokenCls, []int32{0, 3}, "row 1 is class 3; there are 3 classes"},
	} {
		s, in := labelListCase{Model: "gpt2", Task: tt.task, Tokens: []int32{1, 2}, Mask: []int32{1, 1}, Labels: tt.labels}.start(t)
		if _, _, err := s.Loss(in, nil); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s %v: error %v, want %q", tt.task, tt.labels, err, tt.want)
		}
	}
}
