package job

import "strings"

// WithSourcePrefix puts the recipe's source_prefix before a text, unless the text begins with it.
func (f InputFormat) WithSourcePrefix(text string) string {
	return f.SourcePrefix + strings.TrimPrefix(text, f.SourcePrefix)
}
