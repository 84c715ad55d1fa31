package schema

import (
	"slices"
	"strings"

	"carillon/data/ordered"
	"carillon/job"
)

// fieldKwargs is TRL's name for the field with a record's own variables for the chat template.
const fieldKwargs = "chat_template_kwargs"

// kwargs returns the record's variables for the chat template, which may be stored as JSON text.
func (p *rowParser) kwargs() job.Kwargs {
	value := p.objectOf(fieldKwargs, p.withoutPadding(p.row.Fields[fieldKwargs], nil))
	if isEmpty(value) {
		return ""
	}

	variables, ok := value.(ordered.Object)
	if !ok {
		p.fail("field %q is %s: %w", fieldKwargs, quoteValue(value), job.ErrNotKwargs)
		return ""
	}

	// Equal variables must compare equal. The keys inside their values keep their order, because a template may write them.
	variables = slices.Clone(variables)
	slices.SortStableFunc(variables, func(a, b ordered.Field) int { return strings.Compare(a.Key, b.Key) })

	text, err := variables.MarshalJSON()
	if err == nil {
		err = new(job.Kwargs).UnmarshalJSON(text)
	}
	if err != nil {
		p.fail("field %q: %w", fieldKwargs, err)
		return ""
	}
	return job.Kwargs(text)
}
