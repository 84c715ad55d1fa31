package verify

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"carillon/predict"
	"carillon/run"
)

// Server is a server that speaks OpenAI's protocol (https://platform.openai.com/docs/api-reference/chat).
type Server struct {
	URL   string // the base URL, before /chat/completions; its path defaults to /v1
	Model string // the server's name for the model; optional if the server lists only one
	Key   string // the API key, if any, which is sent as a bearer token
}

// Errors about a server, for errors.Is.
var (
	ErrWhichModel = errors.New("the server's name for the model is needed")
	ErrRefused    = errors.New("the server requires a different API key")
)

const (
	requestTimeout = 5 * time.Minute // long enough for a server to load its model
	maxReply       = 1 << 20         // maximum size of a reply, in bytes
)

func (s Server) check() error {
	if s.URL == "" {
		return nil
	}

	u, err := url.Parse(s.URL)
	isHTTP := err == nil && u.Host != "" && (u.Scheme == "http" || u.Scheme == "https")
	if !isHTTP {
		return fmt.Errorf("the server's address is %q; expected one like http://localhost:8080/v1", s.URL)
	}
	return nil
}

// answers returns the server's greedy completion of each probe (test prompt), of at most n tokens. It sends one
// request at a time, because a server that batches requests computes slightly different logits.
func (s Server) answers(ctx context.Context, env run.Env, probes []predict.Probe, n int) (texts []string, err error) {
	if s.Model == "" {
		if s.Model, err = s.onlyModel(ctx); err != nil {
			return nil, err
		}
	}

	texts = make([]string, len(probes))
	for i, probe := range probes {
		env.Progress("asking the server", i, len(probes))
		if texts[i], err = s.answer(ctx, probe, n); err != nil {
			return nil, err
		}
	}
	return texts, nil
}

// onlyModel returns the name of the server's model, or ErrWhichModel unless the server lists exactly one.
func (s Server) onlyModel(ctx context.Context) (string, error) {
	names, err := s.listModels(ctx)
	if err != nil {
		if _, unreachable := errors.AsType[*url.Error](err); unreachable || errors.Is(err, ErrRefused) {
			return "", err
		}
		return "", fmt.Errorf("%w, because it lists none: %w", ErrWhichModel, err)
	}

	if len(names) != 1 {
		return "", fmt.Errorf("%w: it has %q", ErrWhichModel, names)
	}
	return names[0], nil
}

func (s Server) listModels(ctx context.Context) (names []string, err error) {
	reply, err := s.call(ctx, http.MethodGet, "models", nil)
	if err != nil {
		return nil, err
	}

	var list struct{ Data []struct{ ID string } }
	if err := json.Unmarshal(reply, &list); err != nil {
		return nil, err
	}

	for _, m := range list.Data {
		names = append(names, m.ID)
	}
	return names, nil
}

func (s Server) answer(ctx context.Context, p predict.Probe, n int) (string, error) {
	path := "completions"
	request := map[string]any{"model": s.Model, "max_tokens": n, "temperature": 0, "frequency_penalty": 0, "presence_penalty": 0}
	if len(p.Messages) > 0 {
		path = "chat/completions"
		request["messages"] = p.Messages
	} else {
		request["prompt"] = p.Text
	}
	if p.Kwargs != "" {
		request["chat_template_kwargs"] = p.Kwargs
	}

	body, err := json.Marshal(request)
	if err != nil {
		return "", err
	}
	reply, err := s.call(ctx, http.MethodPost, path, body)
	if err != nil {
		return "", err
	}
	return parseAnswer(reply)
}

// parseAnswer returns the text of a completion or a chat completion, including any separately returned reasoning.
func parseAnswer(reply []byte) (string, error) {
	var r struct {
		Choices []struct {
			Text    string
			Message struct {
				Content, Reasoning string
				ReasoningContent   string `json:"reasoning_content"`
			}
		}
	}
	err := json.Unmarshal(reply, &r)
	hasChoices := err == nil && len(r.Choices) > 0
	if !hasChoices {
		return "", fmt.Errorf("the server's reply is %s; expected JSON with choices, as in OpenAI's protocol", quoted(string(reply), 200))
	}

	c := r.Choices[0]
	return c.Text + cmp.Or(c.Message.ReasoningContent, c.Message.Reasoning) + c.Message.Content, nil
}

func (s Server) call(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	address, err := url.Parse(s.URL)
	if err != nil {
		return nil, err
	}
	address.Path = cmp.Or(strings.TrimSuffix(address.Path, "/"), "/v1") + "/" + path

	request, err := http.NewRequestWithContext(ctx, method, address.String(), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	if s.Key != "" {
		request.Header.Set("Authorization", "Bearer "+s.Key)
	}

	client := &http.Client{Timeout: requestTimeout}
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()

	reply, err := io.ReadAll(io.LimitReader(response.Body, maxReply))
	switch response.StatusCode {
	case http.StatusOK:
		return reply, err
	case http.StatusUnauthorized, http.StatusForbidden:
		return nil, fmt.Errorf("%s: %s: %w", address.Redacted(), response.Status, ErrRefused)
	}
	return nil, fmt.Errorf("%s: %s: %s", address.Redacted(), response.Status, quoted(string(reply), 200))
}
