package model

import (
	"encoding/json"
	"math"
	"os"
	"slices"
	"strings"
	"testing"

	"carillon/backend/backendtest"
	"carillon/methods"
	"carillon/model/decoding"
)

// beamRun is a result of transformers' beam search.
type beamRun struct {
	Input             []int32 `json:"input_ids"`
	NumBeams          int     `json:"num_beams"`
	LengthPenalty     float64 `json:"length_penalty"`
	EarlyStopping     string  `json:"early_stopping"`
	RepetitionPenalty float64 `json:"repetition_penalty"`
	Stop              int32   `json:"stop"`
	Output            []int32 `json:"output_ids"`
}

// Beam search finds the same texts as transformers, with encoder-decoder and decoder-only models.
func TestBeamSearchEqualsTransformers_XLA(t *testing.T) {
	for _, name := range []string{"t5", "t5-v1_1", "gpt2"} {
		runs := openBeams(t, name)
		t.Run(name, func(t *testing.T) {
			s := startSession(t, openModel(t, backendtest.Go(t), name), methods.Full{})
			for _, run := range runs {
				run.check(t, s)
			}
		})
	}

	t.Run("XLA", func(t *testing.T) {
		be := backendtest.XLA(t)
		longOnXLA(t, be, "t5")

		s := startSession(t, openModel(t, be, "t5"), methods.Full{})
		openBeams(t, "t5")[0].check(t, s)
	})
}

func openBeams(t *testing.T, name string) []beamRun {
	t.Helper()
	data, err := os.ReadFile("testdata/cases/" + name + "/beams.json")
	if err != nil {
		t.Fatal(err)
	}

	var file struct{ Runs []beamRun }
	if err := json.Unmarshal(data, &file); err != nil {
		t.Fatal(err)
	}
	return file.Runs
}

// check generates the text in a batch with a shorter prompt.
func (run beamRun) check(t *testing.T, s *Session) {
	t.Helper()
	c := decoding.Config{
		MaxNewTokens: 12,
		StopToken:    run.Stop,
		Strategy: decoding.Strategy{
			NumBeams:          run.NumBeams,
			LengthPenalty:     run.LengthPenalty,
			EarlyStopping:     run.EarlyStopping,
			RepetitionPenalty: run.RepetitionPenalty,
		},
	}

	var streamed []int32
	c.OnToken = func(prompt int, token int32) {
		if prompt == 1 {
			streamed = append(streamed, token)
		}
	}

	got, err := s.Generate([][]int32{run.Input[:2], run.Input}, c)
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(got[1], run.Output) || !slices.Equal(streamed, got[1]) {
		t.Errorf("%+v: %v (streamed %v)", run, got[1], streamed)
	}
}

func TestBadGenerationConfigsAreRefused(t *testing.T) {
	for want, c := range map[string]decoding.Strategy{
		"num_beams -1":                 {NumBeams: -1},
		"length penalty NaN":           {LengthPenalty: math.NaN()},
		`early stopping "yes"`:         {EarlyStopping: "yes"},
		"temperature 0.5 with 3 beams": {NumBeams: 3, Temperature: 0.5},
		"top-p 2":                      {Temperature: 1, TopP: 2},
	} {
		if err := c.Check(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want one with %q", c, err, want)
		}
	}
}
