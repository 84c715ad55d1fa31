package serve

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"carillon"
	"carillon/data/records"
	"carillon/data/schema"
	"carillon/internal/floatbytes"
	"carillon/predict"
	"carillon/serve/internal/httperr"
	"carillon/serve/internal/models"
)

func modelObject(e models.Entry) object {
	return object{"id": e.ID, "object": "model", "created": e.Created.Unix(), "owned_by": "carillon"}
}

func (s *Server) listModels(*http.Request) (any, error) {
	var all []object
	for _, e := range s.models.List() {
		all = append(all, modelObject(e))
	}
	return listOf(all, false), nil
}

func (s *Server) getModel(r *http.Request) (any, error) {
	e, err := s.models.Find(r.PathValue("id"))
	return modelObject(e), err
}

func (s *Server) deleteModel(r *http.Request) (any, error) {
	id := r.PathValue("id")
	if err := s.jobs.Queue.DeleteModel(r.Context(), id); err != nil {
		return nil, err
	}
	return deletedObject("model", id), nil
}

// maxInputs is how many texts a request may have. LangChain sends up to 1,000.
const maxInputs = 1024

func checkInputs(n int) error {
	if n < 1 || n > maxInputs {
		return httperr.Invalid("input", "%d texts; expected 1 to %d", n, maxInputs)
	}
	return nil
}

// embed implements https://platform.openai.com/docs/api-reference/embeddings/create.
func (s *Server) embed(r *http.Request) (any, error) {
	var request struct {
		Model      string            `json:"model"`
		Input      oneOrMany[string] `json:"input"`
		Format     string            `json:"encoding_format"`
		Dimensions int               `json:"dimensions"`
		PromptName string            `json:"prompt_name"` // as in sentence-transformers
	}
	if err := decode(r, &request); err != nil {
		if e := httperr.Of(err); e.Param == "input" {
			err = httperr.Invalid("input", "expected texts, not token ids; in LangChain, set check_embedding_ctx_length=False")
		}
		return nil, err
	}

	if f := request.Format; f != "" && f != "float" && f != "base64" {
		return nil, httperr.Invalid("encoding_format", "%.40q; expected float or base64", f)
	}
	if err := checkInputs(len(request.Input)); err != nil {
		return nil, err
	}

	var data []object
	var totalTokens int
	err := s.models.Use(r.Context(), request.Model, func(ctx context.Context, m *predict.Model) error {
		vectors, tokens, err := m.Embedder().EmbedWithPrompt(ctx, request.PromptName, request.Input...)
		if err != nil {
			return err
		}
		totalTokens = tokens

		for i, v := range vectors {
			v, err := m.Embedder().Shorten(v, cmp.Or(request.Dimensions, len(v)))
			if err != nil {
				return httperr.Unsupported("dimensions", "%v", err)
			}
			data = append(data, object{"object": "embedding", "index": i, "embedding": encodeVector(v, request.Format)})
		}
		return nil
	})
	if err != nil {
		return nil, err
	}

	usage := object{"prompt_tokens": totalTokens, "total_tokens": totalTokens}
	return object{"object": "list", "model": request.Model, "data": data, "usage": usage}, nil
}

// encodeVector converts a vector to float32. For the format "base64" it returns a []byte, which encoding/json writes
// in base64.
func encodeVector(v []float64, format string) any {
	short := make([]float32, len(v))
	for i, x := range v {
		short[i] = float32(x)
	}

	if format == "base64" {
		return floatbytes.Of(short)
	}
	return short
}

// predict returns the predictions for texts or records, in the JSON format of `carillon predict`.
func (s *Server) predict(r *http.Request) (any, error) {
	var request struct {
		Model     string                     `json:"model"`
		Input     oneOrMany[json.RawMessage] `json:"input"`
		Threshold *float64                   `json:"threshold"`
	}
	if err := decode(r, &request); err != nil {
		return nil, err
	}
	if err := checkInputs(len(request.Input)); err != nil {
		return nil, err
	}

	var lines bytes.Buffer
	err := s.models.Use(r.Context(), request.Model, func(ctx context.Context, m *predict.Model) error {
		inputs, err := inputsOf(m, request.Input)
		if err != nil {
			return err
		}
		if request.Threshold != nil {
			if m, err = m.WithThreshold(*request.Threshold); err != nil {
				return err
			}
		}

		all, err := m.PredictInputs(ctx, inputs, carillon.PredictOptions{})
		if err != nil {
			return err
		}
		return m.Table(inputs, all).WriteJSON(&lines)
	})
	if err != nil {
		return nil, err
	}

	var data []json.RawMessage
	for line := range bytes.Lines(lines.Bytes()) {
		data = append(data, line)
	}
	return object{"object": "list", "model": request.Model, "data": data}, nil
}

// inputsOf converts JSON values to a model's inputs. They must be all strings (texts), or all objects (records).
func inputsOf(m *predict.Model, items []json.RawMessage) ([]schema.Input, error) {
	startsWithString := len(items) > 0 && bytes.HasPrefix(items[0], []byte(`"`))
	if startsWithString {
		return textInputs(items)
	}
	return recordInputs(m, items)
}

func textInputs(items []json.RawMessage) ([]schema.Input, error) {
	texts := make([]string, len(items))
	for i, item := range items {
		if err := json.Unmarshal(item, &texts[i]); err != nil {
			return nil, invalidItem(i, item)
		}
	}
	return schema.Texts(texts...), nil
}

func recordInputs(m *predict.Model, items []json.RawMessage) ([]schema.Input, error) {
	rows := make([]records.Record, len(items))
	for i, item := range items {
		fields, err := records.ParseObject(item)
		if errors.Is(err, records.ErrDuplicateKey) {
			return nil, httperr.Invalid("input", "item %d: %v", i+1, err)
		}
		if err != nil {
			return nil, invalidItem(i, item)
		}
		rows[i] = records.Record{From: fmt.Sprint("input ", i+1), Fields: fields}
	}
	return m.Reader().Inputs(rows, carillon.Dataset{Path: "input"})
}

func invalidItem(i int, item json.RawMessage) error {
	return httperr.Invalid("input", "item %d is %.40s; expected only strings, or only objects with the model's columns", i+1, item)
}
