package serve

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"testing"

	"carillon"
	"carillon/backend/backendtest"
	"carillon/export/infertest"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/model"
)

// adapterFor returns an adapter with initial values, which is named after its task.
func adapterFor(t *testing.T, task tasks.Task, input string) carillon.NamedModel {
	base := newBase(t).Path
	dir := t.TempDir()
	must(0, infertest.Untrained(backendtest.Go(t), base, dir, job.Spec{
		Objective: job.Objective{TaskType: task},
		Tuning:    job.Tuning{Method: "ia3", IA3: &job.IA3{}},
	}))

	metadata := fmt.Sprintf(`{"version": 1, "base_sha256": "%x", "task_type": %q, %s}`,
		must(model.HashDir(base, model.Options{})), task, input)
	must(0, os.WriteFile(filepath.Join(dir, "carillon.json"), []byte(metadata), 0o644))
	return carillon.NamedModel{Name: string(task), Path: dir}
}

func TestRerankOrdersByTheScoresOfPredict(t *testing.T) {
	t.Parallel()
	s := start(t, adapterFor(t, tasks.Reranker, `"field_text": "q", "field_text2": "d"`))
	const request = `{"model": "reranker", "query": "a", "documents": ["b", "c", "d", "e"], "top_n": 3, "return_documents": true}`
	answer := s.ok("POST /v1/rerank", request)

	last := 1.0
	for i := range 3 {
		at := fmt.Sprint("results.", i)
		text := answer.string(at + ".document.text")
		got := answer.at(at + ".relevance_score").(float64)
		logit := s.ok("POST /v1/predict", `{"model": "reranker", "input": {"q": "a", "d": %q}}`, text).at("data.0.score").(float64)
		if got >= last || math.Abs(math.Log(got/(1-got))-logit) > 1e-5 || answer.at(at+".index") != float64(text[0]-'b') {
			t.Errorf("result %d of %s; predict gives %v", i, answer.text, logit)
		}
		last = got
	}

	if n := len(answer.at("results").([]any)); n != 3 {
		t.Errorf("%d results, want 3", n)
	}
	s.refuses(s.do("POST /v1/rerank", `{"model": "reranker", "query": "a", "documents": ["b", " "]}`), 400, "document 2 is empty")
}

func TestATunedEmbeddingCanBeShortened(t *testing.T) {
	t.Parallel()
	s := start(t, adapterFor(t, tasks.Embedding, `"min_dimensions": 2`))

	const request = `{"model": "embedding", "input": "a", "dimensions": %d}`
	full := s.ok("POST /v1/embeddings", request, 16).at("data.0.embedding").([]any)
	short := s.ok("POST /v1/embeddings", request, 2).at("data.0.embedding").([]any)

	x := full[0].(float64)
	y := full[1].(float64)
	if len(short) != 2 || math.Abs(short[0].(float64)-x/math.Hypot(x, y)) > 1e-5 {
		t.Errorf("%v is shortened to %v", full, short)
	}

	s.refuses(s.do("POST /v1/embeddings", fmt.Sprintf(request, 1)), 400, "trained for 2 to 16")
	s.refuses(s.do("POST /v1/rerank", `{"model": "embedding", "query": "a", "documents": ["b"]}`), 400, "expected a reranker")
}
