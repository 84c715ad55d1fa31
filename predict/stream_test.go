package predict_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"carillon/backend/backendtest"
	"carillon/export/infertest"
	"carillon/job"
	"carillon/predict"
	"carillon/run"
)

// These tests use a language model, whose chunks have 64 inputs.
var oneToken = predict.Options{MaxNewTokens: 1}

// numbered returns n lines in a format that takes the number of the line.
func numbered(n int, format string) string {
	var text strings.Builder
	for i := range n {
		fmt.Fprintf(&text, format+"\n", i)
	}
	return text.String()
}

func TestAStreamWritesTheBytesOfASingleTable(t *testing.T) {
	m := open(t)

	tests := map[string]job.Dataset{
		"a late record adds columns, and takes the name of a prediction": {
			Path: file(t, "x.jsonl", numbered(70, `{"text": "%d", "a\nb": "\"one\r\ntwo"}`)+`{"text": "", "answer": 1}`),
		},
		"only a late record has the nested input": {
			Path:  file(t, "x.jsonl", numbered(70, `{"in": {"de": "%d"}}`)+`{"in": {"en": "bell"}}`),
			Input: []string{"in.en"},
		},
		"a whole chunk is left out": {Path: file(t, "x.txt", "one\n"+strings.Repeat("\n", 140)+"two")},
		"a sample of a table":       {Path: file(t, "x.csv", "id,text\n"+numbered(200, "%d,bell")), Limit: 66},
	}

	for name, d := range tests {
		t.Run(name, func(t *testing.T) {
			inputs := must(m.Reader().ReadInputs(t.Context(), d))
			whole := m.Table(inputs, must(m.PredictInputs(t.Context(), inputs, oneToken)))

			var wantCSV, wantJSON bytes.Buffer
			must(0, whole.WriteCSV(&wantCSV))
			must(0, whole.WriteJSON(&wantJSON))

			var chunks []predict.Chunk
			must(0, m.PredictStream(t.Context(), must(m.Reader().StreamFile(t.Context(), d)), oneToken, func(c predict.Chunk) error {
				chunks = append(chunks, c)
				return nil
			}))

			for name, want := range map[string]string{"out.csv": wantCSV.String(), "out.jsonl": wantJSON.String()} {
				path := filepath.Join(t.TempDir(), name)
				out := predict.NewTableFile(path)
				for _, c := range chunks {
					must(0, out.Append(c.Table))
				}
				must(0, out.Finish())

				if got := string(must(os.ReadFile(path))); got != want {
					t.Errorf("%s has:\n%s\nwant:\n%s", name, got, want)
				}
			}
		})
	}
}

func TestAnInterruptedStreamKeepsItsChunksAndReadsNoFurther(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()

	lines := strings.NewReader(numbered(10_000, "%d"))
	out := predict.NewTableFile(filepath.Join(t.TempDir(), "out.jsonl"))

	err := open(t).PredictStream(ctx, predict.StreamLines("lines", lines), oneToken, func(c predict.Chunk) error {
		interrupt()
		return out.Append(c.Table)
	})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("got %v; want the interruption", err)
	}

	if kept := bytes.Count(must(os.ReadFile(out.PartialPath())), []byte("\n")); kept != 64 {
		t.Errorf("%d predictions are kept; want one chunk", kept)
	}
	if lines.Len() == 0 {
		t.Error("all lines were read")
	}
}

func TestAStreamWithoutAUsableInputWritesNothing(t *testing.T) {
	empty := predict.StreamTexts(make([]string, 200)...)

	err := open(t).PredictStream(t.Context(), empty, oneToken, func(predict.Chunk) error { return errors.New("a chunk is written") })
	if !errors.As(err, new(*predict.NoUsableInputError)) {
		t.Errorf("got %v; want a NoUsableInputError", err)
	}
}

func TestProgressCountsTheWholeStream(t *testing.T) {
	var done []int
	watched := env
	watched.OnEvent = func(event run.Event) {
		if p, ok := event.(run.Progress); ok && p.Total == 70 {
			done = append(done, p.Done)
		}
	}

	dir := t.TempDir()
	must(0, infertest.Base(backendtest.Go(t), dir))
	m := must(predict.Open(t.Context(), watched, dir))
	defer m.Close()

	stream := must(m.Reader().StreamFile(t.Context(), job.Dataset{Path: file(t, "x.txt", numbered(70, "%d"))}))
	must(0, m.PredictStream(t.Context(), stream, oneToken, func(predict.Chunk) error { return nil }))

	if !slices.Equal(done, []int{0, 64}) {
		t.Errorf("progress %v; want the start of each chunk", done)
	}
}

func TestEachChunkSamplesOtherAnswers(t *testing.T) {
	sampling := oneToken
	sampling.Temperature = 1

	var chunks [][]predict.Prediction
	stream := predict.StreamTexts(slices.Repeat([]string{"a"}, 72)...)
	must(0, open(t).PredictStream(t.Context(), stream, sampling, func(c predict.Chunk) error {
		chunks = append(chunks, c.Predictions[:8])
		return nil
	}))

	if reflect.DeepEqual(chunks[0], chunks[1]) {
		t.Errorf("both chunks begin with %v", chunks[0])
	}
}
