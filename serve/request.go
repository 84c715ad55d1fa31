package serve

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"carillon/serve/internal/httperr"
)

// ignored are the parameters of OpenAI, vLLM, llama.cpp and Ollama that cannot change an answer.
var ignored = strings.Fields(`user metadata store service_tier safety_identifier prompt_cache_key prompt_cache_retention prediction
	keep_alive cache_prompt request_id`)

// neutral has parameters that this server lacks, each with its no-op values. Any other value is an error.
var neutral = map[string][]string{
	"best_of": {"1"}, "logit_bias": {"{}"}, "frequency_penalty": {"0"}, "presence_penalty": {"0"}, "suffix": {`""`},
	"response_format": {`{"type":"text"}`}, "modalities": {`["text"]`}, "integrations": {"[]"},
	"tools": {"[]"}, "functions": {"[]"}, "tool_choice": {`"none"`, `"auto"`}, "function_call": {`"none"`, `"auto"`},
	"parallel_tool_calls": {"true", "false"}, "reasoning_effort": {`"none"`}, "verbosity": {`"medium"`},
	"n": {"1"}, "echo": {"false"}, "top_logprobs": {"0"},
	"min_p": {"0"}, "min_tokens": {"0"}, "ignore_eos": {"false"}, "chat_template_kwargs": {"{}"}, "skip_special_tokens": {"true"},
	"text": {"{}", `{"format":{"type":"text"}}`}, "reasoning": {"{}"}, "include": {"[]"}, "truncation": {`"disabled"`},
	"background": {"false"},
}

// decode reads a request's JSON into a struct. A parameter that this has no field for is an error, unless it is null, ignored
// or neutral.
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
	if isKnown := decodeField(name, nil, into) == nil; !isKnown {
		return checkUnknown(name, text)
	}
	err := decodeField(name, text, into)
	if err != nil { // only now, because this changes the order of keys, which templates keep
		err = decodeField(name, withoutNulls(parse(text)), into)
	}
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return httperr.Invalid(name, "%.40s is of the wrong type or range", wrong.Value)
	}
	if _, isOurs := errors.AsType[*httperr.Error](err); err == nil || isOurs {
		return err
	}
	return httperr.Invalid(name, "%.200s", strings.Replace(err.Error(), "json: unknown field", "this server does not support", 1))
}

// decodeField sets one field of a struct.
func decodeField(name string, value, into any) error {
	one, _ := json.Marshal(map[string]any{name: value}) // it was JSON before
	d := json.NewDecoder(bytes.NewReader(one))
	d.DisallowUnknownFields()
	return d.Decode(into)
}

// checkUnknown returns an error unless a parameter that a route does not read leaves its answer as it is.
func checkUnknown(name string, text json.RawMessage) error {
	switch values, isNeutral := neutral[name]; {
	case slices.Contains(ignored, name), slices.Contains(values, canonical(text)):
		return nil
	case isNeutral:
		return httperr.Unsupported(name, "not supported by this server: set it to %s, or omit it", strings.Join(values, " or "))
	}
	return httperr.Unsupported(fmt.Sprintf("%.100s", name), "this server does not support %.100q", name)
}

// parse returns the value of valid JSON, with exact numbers.
func parse(text []byte) (value any) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	_ = d.Decode(&value)
	return value
}

// withoutNulls removes the fields that are null, at any depth.
func withoutNulls(value any) any {
	switch v := value.(type) {
	case object:
		maps.DeleteFunc(v, func(_ string, field any) bool { return withoutNulls(field) == nil })
	case []any:
		for _, item := range v {
			withoutNulls(item)
		}
	}
	return value
}

// canonical writes a short value in one way, such as 0 for 0.0.
func canonical(text []byte) string {
	var value any
	if len(text) > 100 || json.Unmarshal(text, &value) != nil {
		return ""
	}
	text, _ = json.Marshal(withoutNulls(value)) // it was JSON before
	return string(text)
}

// oneOrMany is a list, or a single item in its place.
type oneOrMany[T any] []T

// UnmarshalJSON implements json.Unmarshaler.
func (l *oneOrMany[T]) UnmarshalJSON(text []byte) error {
	if text[0] != '[' && string(text) != "null" {
		text = slices.Concat([]byte("["), text, []byte("]"))
	}
	return json.Unmarshal(text, (*[]T)(l))
}

// maxPage is the maximum page size of a list.
const maxPage = 10_000

// pageOf returns the page of a list that a request asks for with after and limit. items has the oldest first, and the
// page the newest, unless order says asc. known are the request's other parameters.
func pageOf(r *http.Request, items []object, defaultLimit int, known ...string) (any, error) {
	query := r.URL.Query()
	limit := defaultLimit
	for name := range query {
		family, _, _ := strings.Cut(name, "[")
		if !slices.Contains(append(known, "after", "limit", "order"), family) {
			return nil, httperr.Invalid(name, "this server does not support it")
		}
	}
	if query.Has("limit") {
		text := query.Get("limit")
		if limit, _ = strconv.Atoi(text); limit < 1 || limit > maxPage {
			return nil, httperr.Invalid("limit", "%q; expected 1 to %d", text, maxPage)
		}
	}
	direction, ok := map[string]int{"": -1, "desc": -1, "asc": 1}[query.Get("order")]
	if !ok {
		return nil, httperr.Invalid("order", "%q; expected asc or desc", query.Get("order"))
	} else if direction < 0 {
		slices.Reverse(items)
	}
	items, err := itemsAfter(items, query.Get("after"), direction)
	return listOf(items[:min(limit, len(items))], limit < len(items)), err
}

// itemsAfter returns the items that follow an id, which may have been deleted meanwhile. Ids end with a number, which
// rises if direction is 1.
func itemsAfter(items []object, after string, direction int) ([]object, error) {
	if after == "" || items == nil {
		return items, nil
	}
	if first := items[0]["id"].(string); !strings.HasPrefix(after, first[:strings.LastIndex(first, "-")+1]) {
		return nil, httperr.Invalid("after", "%.80q; expected an id of this list", after)
	}
	return slices.DeleteFunc(items, func(item object) bool {
		id := item["id"].(string)
		return direction*cmp.Or(cmp.Compare(len(id), len(after)), cmp.Compare(id, after)) <= 0
	}), nil
}

func listOf(items []object, hasMore bool) object {
	list := object{"object": "list", "data": append([]object{}, items...), "has_more": hasMore, "first_id": nil, "last_id": nil}
	if len(items) > 0 {
		list["first_id"], list["last_id"] = items[0]["id"], items[len(items)-1]["id"]
	}
	return list
}
