package serve

import (
	"cmp"
	"context"
	"net/http"
	"slices"

	"carillon"
	"carillon/internal/strictmath"
	"carillon/predict"
	"carillon/serve/internal/httperr"
)

// ranked is a document in the response of /v1/rerank.
type ranked struct {
	Index     int     `json:"index"`
	Score     float64 `json:"relevance_score"` // the sigmoid of the logit
	Document  object  `json:"document,omitempty"`
	Truncated bool    `json:"truncated,omitempty"`
}

// rerank orders documents by their relevance to a query, in the format of Cohere, Jina and vLLM.
func (s *Server) rerank(r *http.Request) (any, error) {
	var request struct {
		Model           string   `json:"model"`
		Query           string   `json:"query"`
		Documents       []string `json:"documents"`
		TopN            int      `json:"top_n"`
		ReturnDocuments bool     `json:"return_documents"`
	}
	if err := decode(r, &request); err != nil {
		return nil, err
	}

	n := len(request.Documents)
	switch {
	case n < 1 || n > maxInputs:
		return nil, httperr.Invalid("documents", "%d texts; expected 1 to %d", n, maxInputs)
	case request.TopN < 0:
		return nil, httperr.Invalid("top_n", "%d; expected a number of documents", request.TopN)
	}

	var scores []carillon.Prediction
	err := s.models.Use(r.Context(), request.Model, func(ctx context.Context, m *predict.Model) (err error) {
		scores, err = m.Rerank(ctx, request.Query, request.Documents...)
		return err
	})
	if err != nil {
		return nil, err
	}

	results := make([]ranked, n)
	for i, p := range scores {
		results[i] = ranked{Index: i, Score: 1 / (1 + strictmath.Exp(-p.Value)), Truncated: p.TextTruncated}
		if request.ReturnDocuments {
			results[i].Document = object{"text": request.Documents[i]}
		}
	}

	slices.SortStableFunc(results, func(a, b ranked) int { return cmp.Compare(scores[b.Index].Value, scores[a.Index].Value) })
	if request.TopN > 0 {
		results = results[:min(n, request.TopN)]
	}
	return object{"model": request.Model, "results": results}, nil
}
