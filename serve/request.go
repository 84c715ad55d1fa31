package serve

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"

	"carillon/serve/internal/httperr"
)

// ignoredParams are the parameters of OpenAI, vLLM, llama.cpp and Ollama that cannot change a model's output.
var ignoredParams = strings.Fields(`user metadata store service_tier safety_identifier prompt_cache_key prompt_cache_retention prediction
	keep_alive cache_prompt request_id`)

// noOpValues lists parameters that some or all routes do not implement, each with the JSON values that have no effect.
// A route that lacks the parameter accepts only these values: frequency_penalty may be 0, for example, but not 0.5.
var noOpValues = map[string][]string{
	"best_of":              {"1"},
	"logit_bias":           {"{}"},
	"frequency_penalty":    {"0"},
	"presence_penalty":     {"0"},
	"suffix":               {`""`},
	"response_format":      {`{"type":"text"}`},
	"modalities":           {`["text"]`},
	"integrations":         {"[]"},
	"tools":                {"[]"},
	"functions":            {"[]"},
	"tool_choice":          {`"none"`, `"auto"`},
	"function_call":        {`"none"`, `"auto"`},
	"parallel_tool_calls":  {"true", "false"},
	"reasoning_effort":     {`"none"`},
	"verbosity":            {`"medium"`},
	"n":                    {"1"},
	"echo":                 {"false"},
	"top_logprobs":         {"0"},
	"min_p":                {"0"},
	"min_tokens":           {"0"},
	"ignore_eos":           {"false"},
	"chat_template_kwargs": {"{}"},
	"skip_special_tokens":  {"true"},
	"text":                 {"{}", `{"format":{"type":"text"}}`},
	"reasoning":            {"{}"},
	"include":              {"[]"},
	"truncation":           {`"disabled"`},
	"background":           {"false"},
}

// decode reads a request's JSON body into a struct. A parameter without a field in the struct is an error, unless it
// is null, or ignoredParams or noOpValues allow it.
func decode(r *http.Request, into any) error {
	body, err := io.ReadAll(r.Body)
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		return err
	}

	var params map[string]json.RawMessage
	if err := errors.Join(err, json.Unmarshal(body, &params)); err != nil {
		return httperr.New(http.StatusBadRequest, "invalid_json", "the body is not a JSON object: %v", err)
	}

	for _, name := range slices.Sorted(maps.Keys(params)) {
		if err := decodeParam(name, params[name], into); err != nil {
			return err
		}
	}
	return nil
}

func decodeParam(name string, text json.RawMessage, into any) error {
	if string(text) == "null" {
		return nil
	}

	// Find out whether the struct has this field by decoding {name: null} into it, which fails only for an unknown field.
	isKnown := decodeField(name, nil, into) == nil
	if !isKnown {
		return checkUnknown(name, text)
	}

	err := decodeField(name, text, into)
	if err != nil {
		// The strict decoder also rejects unknown nested fields that are null, although they are harmless. Remove all
		// nulls and try again. This is only a fallback, because re-encoding the value sorts the keys of its objects. That
		// could change the prompt: a chat template renders objects, such as tools, in the order of their keys.
		err = decodeField(name, withoutNulls(parse(text)), into)
	}
	if err == nil {
		return nil
	}

	if typeErr, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return httperr.Invalid(name, "%.40s is of the wrong type or range", typeErr.Value)
	}
	if _, isOurs := errors.AsType[*httperr.Error](err); isOurs {
		return err
	}
	return httperr.Invalid(name, "%.200s", strings.Replace(err.Error(), "json: unknown field", "this server does not support", 1))
}

// decodeField sets one field of a struct.
func decodeField(name string, value, into any) error {
	one, _ := json.Marshal(map[string]any{name: value}) // A value that was decoded from JSON always encodes.
	d := json.NewDecoder(bytes.NewReader(one))
	d.DisallowUnknownFields()
	return d.Decode(into)
}

// checkUnknown checks a parameter that the route does not read. It fails if ignoring the value could change the output.
func checkUnknown(name string, text json.RawMessage) error {
	if slices.Contains(ignoredParams, name) {
		return nil
	}

	harmlessValues, ok := noOpValues[name]
	if !ok {
		return httperr.Unsupported(fmt.Sprintf("%.100s", name), "this server does not support %.100q", name)
	}
	if !slices.Contains(harmlessValues, canonical(text)) {
		return httperr.Unsupported(name, "not supported by this server: set it to %s, or omit it", strings.Join(harmlessValues, " or "))
	}
	return nil
}

// parse decodes JSON that is known to be valid. It keeps numbers as json.Number, so that they are not rounded.
func parse(text []byte) (value any) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	_ = d.Decode(&value)
	return value
}

// withoutNulls deletes the fields that are null, at any depth. It modifies the value in place, and returns it.
func withoutNulls(value any) any {
	switch v := value.(type) {
	case object:
		for name, field := range v {
			if field == nil {
				delete(v, name)
			}
			withoutNulls(field)
		}
	case []any:
		for _, item := range v {
			withoutNulls(item)
		}
	}
	return value
}

// canonical returns the normal form of a short JSON value, such as 0 for 0.0. It returns "" for a long value.
func canonical(text []byte) string {
	var value any
	if len(text) > 100 || json.Unmarshal(text, &value) != nil {
		return ""
	}

	text, _ = json.Marshal(withoutNulls(value)) // A value that was decoded from JSON always encodes.
	return string(text)
}

// oneOrMany is a list that can also be decoded from a single item.
type oneOrMany[T any] []T

// UnmarshalJSON implements json.Unmarshaler.
func (l *oneOrMany[T]) UnmarshalJSON(text []byte) error {
	if text[0] != '[' && string(text) != "null" {
		text = slices.Concat([]byte("["), text, []byte("]"))
	}
	return json.Unmarshal(text, (*[]T)(l))
}
