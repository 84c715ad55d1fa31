package inspect

import (
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"carillon/internal/terminal"
	"carillon/internal/texttable"
)

// Print writes the report as text, one line for each known fact.
func (r Report) Print(out io.Writer) error {
	var b strings.Builder
	line := func(name, format string, a ...any) {
		fmt.Fprintf(&b, "%s\t%s\n", name, terminal.EscapeLine(fmt.Sprintf(format, a...)))
	}
	known := func(name, value string) {
		if value != "" {
			line(name, "%s", value)
		}
	}

	fmt.Fprintf(&b, "%s\t%s\n", r.Kind, r.Dir)
	known("format", r.Format)
	known("method", r.Method)
	known("base", r.Base)
	if r.BaseBits > 0 {
		line("base bits", "%d", r.BaseBits)
	}
	known("task", string(r.Task))
	known("labels", strings.Join(r.Labels, ", "))
	if r.Threshold > 0 {
		line("threshold", "%g", r.Threshold)
	}

	known("section", compact(r.Section))
	known("family", r.Family)
	known("architecture", strings.Join(r.Architectures, ", "))
	if r.Width > 0 {
		line("shape", "%d layers of width %d, %d heads, %d tokens of context", r.Depth, r.Width, r.Heads, r.Context)
	}
	if r.Kind == Model {
		line("tokenizer", "%s", tokenizerOf(r))
	}
	if r.Parameters > 0 {
		line("parameters", "%d (%d tensors, %s, %.1f MB)", r.Parameters, len(r.Tensors), tensorTypes(r.Tensors), float64(r.Bytes)/1e6)
	}

	known("sha256", r.SHA256)
	known("base sha256", r.BaseSHA256)
	known("init_sha256", r.InitSHA256)

	for _, j := range r.Jobs {
		line("job "+string(j.Job), "method %s on %s, %d parameters, step %d, digest %.16s, identity %.16s",
			j.Method, j.Base, j.Parameters, j.Step, j.Digest, j.Identity)
	}
	for _, t := range groupTensors(r.Tensors) {
		line("", "%s", t)
	}
	known("problem", r.Problem)

	_, err := io.WriteString(out, texttable.Align(b.String()))
	return err
}

// maxItems is how many items of a list are printed.
const maxItems = 8

// compact returns a JSON object without spaces, and with its lists cut to maxItems. It returns "" if text is not
// a JSON object.
func compact(text json.RawMessage) string {
	var keys map[string]any
	if json.Unmarshal(text, &keys) != nil {
		return ""
	}

	for key, value := range keys {
		if list, ok := value.([]any); ok && len(list) > maxItems {
			keys[key] = append(list[:maxItems:maxItems], fmt.Sprintf("and %d more", len(list)-maxItems))
		}
	}

	short, err := json.Marshal(keys)
	if err != nil {
		return ""
	}
	return string(short)
}

func tokenizerOf(r Report) string {
	switch {
	case r.Tokens == 0:
		return "none"
	case r.ChatTemplate:
		return fmt.Sprintf("%d tokens of the model's %d, with a chat template", r.Tokens, r.Vocab)
	}
	return fmt.Sprintf("%d tokens of the model's %d", r.Tokens, r.Vocab)
}

// tensorTypes lists the data types of tensors, in order of first use.
func tensorTypes(tensors []Tensor) string {
	var list []string
	for _, t := range tensors {
		if !slices.Contains(list, t.Type) {
			list = append(list, t.Type)
		}
	}
	return strings.Join(list, " and ")
}

// layerPattern matches a tensor's name up to the number of its layer.
var layerPattern = regexp.MustCompile(`^(.*?\.)\d+\.`)

// groupTensors returns the lines that list tensors. Tensors that differ only in the
// number of their layer share a line.
func groupTensors(tensors []Tensor) (lines []string) {
	count := map[string]int{}
	for _, t := range tensors {
		line := fmt.Sprintf("%s %v %s", layerPattern.ReplaceAllString(t.Name, "${1}*."), t.Shape, t.Type)
		if count[line] == 0 {
			lines = append(lines, line)
		}
		count[line]++
	}

	for i, line := range lines {
		if count[line] > 1 {
			lines[i] = fmt.Sprintf("%s, %d times", line, count[line])
		}
	}
	return lines
}
