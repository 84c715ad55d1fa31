package jobs

import (
	"bytes"
	"cmp"
	"encoding/json"
	"regexp"
	"strconv"
	"strings"

	"carillon/job"
	"carillon/job/tasks"
	"carillon/serve/internal/httperr"
)

// Method is the kind of training in OpenAI's API. Only the section that Type names may be set.
type Method struct {
	Type          string  `json:"type"`
	Supervised    Section `json:"supervised,omitzero"`
	Preferences   Section `json:"dpo,omitzero"`
	Reinforcement Section `json:"reinforcement,omitzero"`
}

// Section has the settings of a Method.
type Section struct {
	Hyperparameters *Hyperparameters `json:"hyperparameters,omitempty"`
	Grader          *json.RawMessage `json:"grader,omitempty"`
}

// The types of a Method, as OpenAI spells them.
const (
	supervised    = "supervised"
	preferences   = "dpo"
	reinforcement = "reinforcement"
)

// section returns the section that is set, if any. m may be nil.
func (m *Method) section() Section {
	if m == nil {
		return Section{}
	}
	return cmp.Or(m.Supervised, m.Preferences, m.Reinforcement)
}

// MethodWith returns the request's method with the hyperparameters that were chosen, for a response.
func (r Request) MethodWith(h Hyperparameters) map[string]any {
	name := cmp.Or(r.Method, &Method{Type: supervised}).Type
	return map[string]any{"type": name, name: Section{Hyperparameters: &h, Grader: r.Method.section().Grader}}
}

// setMethod sets the recipe keys for the request's method. For supervised training it sets none, so that task_type is
// inferred from the data.
func (r Request) setMethod(keys map[string]any) (err error) {
	m := cmp.Or(r.Method, &Method{Type: supervised})
	beta := r.Asked().Beta

	sections := map[string]Section{supervised: m.Supervised, preferences: m.Preferences, reinforcement: m.Reinforcement}
	section, known := sections[m.Type]
	hasGrader := section.Grader != nil
	needsGrader := m.Type == reinforcement

	hasOtherSection := false
	for name, s := range sections {
		if name != m.Type && s != (Section{}) {
			hasOtherSection = true
		}
	}

	switch {
	case !known:
		return httperr.Invalid("method", "type %.40q; expected %s, %s or %s", m.Type, supervised, preferences, reinforcement)
	case hasOtherSection:
		return httperr.Invalid("method", "it has the settings of another type; expected only those of %s", m.Type)
	case beta > 0 && m.Type != preferences:
		return httperr.Invalid("hyperparameters", `"beta" is only for method %s`, preferences)
	case hasGrader != needsGrader:
		return httperr.Invalid("method", "expected a grader with type %s, and only with that", reinforcement)
	}

	switch m.Type {
	case preferences:
		keys["task_type"] = string(tasks.DPO)
		if beta != 0 {
			keys["beta"] = float64(beta)
		}
	case reinforcement:
		keys["graders"], err = gradersOf(*section.Grader, topLevel)
	}
	return err
}

// openAIGrader is a grader in OpenAI's format (https://platform.openai.com/docs/api-reference/graders). It has only
// the fields of the types that can be translated into built-in graders.
type openAIGrader struct {
	Type      string
	Name      string
	Input     string
	Reference string
	Operation string
	Metric    string `json:"evaluation_metric"`
	Formula   string `json:"calculate_output"`
	Graders   map[string]json.RawMessage
}

var (
	// equivalents maps the type and the operation or metric of an OpenAI grader to a built-in grader.
	equivalents = map[string]job.Grader{
		"string_check eq":         {Type: "exact"},
		"string_check like":       {Type: "contains"},
		"string_check ilike":      {Type: "contains", IgnoreCase: true},
		"text_similarity rouge_l": {Type: "rouge"},
	}

	// sampleText matches "{{sample.output_text}}", which stands for the model's answer.
	sampleText = regexp.MustCompile(`^{{ *sample\.output_text *}}$`)
	// itemField matches "{{item.FIELD}}", and captures the name of the record's field.
	itemField = regexp.MustCompile(`^{{ *item\.([\w.]+) *}}$`)
	// formulaTerm matches a term such as "0.8 * a" or "b", and captures the factor and the grader's name.
	formulaTerm = regexp.MustCompile(`^ *(?:(-?\d{1,9}(?:\.\d+)?) *\* *)?(\w+) *$`)
)

// graderPosition says where a grader occurs in a request. A weighted sum (type "multi") is allowed only at the top.
type graderPosition int

const (
	topLevel graderPosition = iota
	insideSum
)

// gradersOf translates an OpenAI grader into built-in graders. A weighted sum becomes one grader per term, and any other
// type becomes a single grader.
func gradersOf(text json.RawMessage, position graderPosition) ([]job.Grader, error) {
	if len(text) > MaxKeysSize {
		return nil, httperr.Invalid("grader", "%d bytes; expected at most %d", len(text), MaxKeysSize)
	}

	var g openAIGrader
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	decodeErr := d.Decode(&g)

	// An unsupported type usually has unknown fields too. Report the type first, which is the more helpful error.
	kind := strings.TrimSpace(g.Type + " " + g.Operation + g.Metric)
	isSum := g.Type == "multi" && position == topLevel
	equivalent := equivalents[kind]
	if equivalent.Type == "" && !isSum {
		return nil, httperr.Invalid("grader", "%.60q is not supported; expected string_check (eq, like or ilike), "+
			"text_similarity (rouge_l), or a multi of these", kind)
	}
	if decodeErr != nil {
		return nil, httperr.Invalid("grader", "%.200v", decodeErr)
	}

	if isSum {
		return g.terms()
	}

	field := itemField.FindStringSubmatch(g.Reference)
	if !sampleText.MatchString(g.Input) || field == nil {
		return nil, httperr.Invalid("grader", "input %.60q and reference %.60q; expected {{sample.output_text}} and {{item.FIELD}}",
			g.Input, g.Reference)
	}

	equivalent.Name = g.Name
	equivalent.Field = field[1]
	return []job.Grader{equivalent}, nil
}

// terms returns the graders of a weighted sum.
func (g openAIGrader) terms() (all []job.Grader, _ error) {
	notASum := httperr.Invalid("grader", "calculate_output %.80q; expected a sum of all graders, such as 0.8 * a + b", g.Formula)

	terms := strings.Split(g.Formula, "+")
	if len(terms) != len(g.Graders) {
		return nil, notASum
	}

	for _, term := range terms {
		m := formulaTerm.FindStringSubmatch(term)
		if m == nil {
			return nil, notASum
		}
		factor := m[1]
		name := m[2]
		if g.Graders[name] == nil {
			return nil, notASum
		}

		graders, err := gradersOf(g.Graders[name], insideSum)
		if err != nil {
			return nil, err
		}

		weight, _ := strconv.ParseFloat(cmp.Or(factor, "1"), 64) // formulaTerm matches only valid numbers.

		weighted := graders[0] // A term is never a sum, so it has one grader.
		weighted.Name = name
		weighted.Weight = &weight
		all = append(all, weighted)
	}
	return all, nil
}
