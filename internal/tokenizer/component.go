package tokenizer

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"carillon/internal/bounded"
)

// component is a normalizer, pre-tokenizer, post-processor or decoder as tokenizer.json describes it.
type component struct {
	role    string // "normalizer", "pre_tokenizer", "post_processor" or "decoder"
	depth   int    // number of enclosing Sequences
	Type    string
	options json.RawMessage // the whole JSON object
}

func (p *component) UnmarshalJSON(data []byte) error {
	var kind struct {
		Type *string `json:"type"`
	}
	if err := json.Unmarshal(data, &kind); err != nil || kind.Type == nil {
		return fmt.Errorf("%.80s: expected an object with a \"type\"", data)
	}

	p.Type = *kind.Type
	p.options = bytes.Clone(data)
	return nil
}

// withRole sets the role and returns p. p may be nil.
func (p *component) withRole(role string) *component {
	if p != nil {
		p.role = role
	}
	return p
}

// byteLevel is the "type" of the components that convert bytes to GPT-2's alphabet and back.
const byteLevel = "ByteLevel"

// read decodes the options into the struct that dst points to. It returns an error for an
// option that the struct has no field for.
func (p *component) read(dst any) error {
	var options map[string]json.RawMessage
	if err := json.Unmarshal(p.options, &options); err != nil {
		return err
	}

	delete(options, "type")
	data, err := json.Marshal(options)
	if err != nil {
		return err
	}

	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	if err := d.Decode(dst); err != nil {
		return p.wrapError(optionError(err))
	}
	return nil
}

// optionError turns an error of encoding/json into one that a user understands.
func optionError(err error) error {
	if kind, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return fmt.Errorf("option %q is a JSON %s, expected %s", kind.Field, kind.Value, bounded.DescribeJSONType(kind.Type))
	}
	if name, ok := strings.CutPrefix(err.Error(), "json: unknown field "); ok {
		return fmt.Errorf("option %s is not supported", name)
	}
	return err
}

// set changes the value of an option.
func (p *component) set(option string, value any) {
	// Neither decoding nor encoding can fail, because UnmarshalJSON has checked that the options are a JSON object.
	var options map[string]any
	_ = json.Unmarshal(p.options, &options)
	options[option] = value
	p.options, _ = json.Marshal(options)
}

// wrapError adds the component's role and type to an error.
func (p *component) wrapError(err error) error {
	return fmt.Errorf("%s %q: %w", p.role, p.Type, err)
}

// unsupported returns an error about the component's type. want lists the supported ones.
func (p *component) unsupported(want string) error {
	return unsupportedError(p.role, p.Type, want)
}

// flatten expands a Sequence, and the Sequences nested in it, into a flat list. Any other component becomes a list
// of one. field is the JSON key of a Sequence's children, such as "normalizers".
func (p *component) flatten(field string) ([]*component, error) {
	if p == nil {
		return nil, nil
	}
	if p.Type != "Sequence" {
		return []*component{p}, nil
	}

	if p.depth == maxSequences {
		return nil, p.wrapError(fmt.Errorf("nested more than %d deep", maxSequences))
	}

	var options map[string]json.RawMessage
	if err := p.read(&options); err != nil {
		return nil, err
	}

	var list []*component
	if err := json.Unmarshal(options[field], &list); err != nil || len(options) != 1 {
		return nil, p.wrapError(fmt.Errorf("expected a list %q and no other option", field))
	}

	var all []*component
	for _, item := range list {
		if item == nil {
			return nil, p.wrapError(errors.New("the list contains null; expected objects with a type"))
		}

		item.depth = p.depth + 1
		more, err := item.withRole(p.role).flatten(field)
		if err != nil {
			return nil, err
		}

		all = append(all, more...)
		if len(all) > maxSteps {
			return nil, p.wrapError(fmt.Errorf("more than %d components", maxSteps))
		}
	}

	return all, nil
}

// valueOr returns an option's value, or def if the option is missing.
func valueOr[T any](option *T, def T) T {
	if option == nil {
		return def
	}
	return *option
}

// name returns the component's type, or "null" if p is nil.
func (p *component) name() string {
	if p == nil {
		return "null"
	}
	return p.Type
}

// mentions reports whether the component or one inside it has this type.
func (p *component) mentions(kind string) bool {
	return p != nil && bytes.Contains(p.options, []byte(`"`+kind+`"`))
}

// unsupportedError returns an error that names an unsupported value and the supported ones.
func unsupportedError(what, have, want string) error {
	return fmt.Errorf("%s %q is not supported: expected %s", what, have, want)
}

// byteLevelOptions are the options of ByteLevel. trim_offsets is ignored, because this package
// computes no offsets.
type byteLevelOptions struct {
	AddPrefixSpace bool `json:"add_prefix_space"`
	TrimOffsets    bool `json:"trim_offsets"`
	UseRegex       bool `json:"use_regex"`
}

// metaspaceOptions are the options of Metaspace, the component that replaces spaces by a mark such as "▁". They
// include those that only older versions of the tokenizers library write.
type metaspaceOptions struct {
	Replacement    string `json:"replacement"`
	PrependScheme  string `json:"prepend_scheme"` // always, first, never
	Split          *bool  `json:"split"`
	AddPrefixSpace *bool  `json:"add_prefix_space"` // in old files, false stands for the scheme "never"
	StrRep         string `json:"str_rep"`          // copy of Replacement in old files
}

// metaspace reads the options of Metaspace.
func (p *component) metaspace() (o metaspaceOptions, err error) {
	o.PrependScheme = "always"
	if err := p.read(&o); err != nil {
		return o, err
	}

	if o.AddPrefixSpace != nil && !*o.AddPrefixSpace {
		o.PrependScheme = "never"
	}

	if utf8.RuneCountInString(o.Replacement) != 1 {
		return o, p.wrapError(fmt.Errorf("option \"replacement\" is %q: expected one character", o.Replacement))
	}
	if !slices.Contains([]string{"always", "first", "never"}, o.PrependScheme) {
		return o, p.wrapError(fmt.Errorf("option \"prepend_scheme\" is %q: expected always, first or never", o.PrependScheme))
	}
	return o, nil
}
