package predict

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"

	"carillon/data/schema"
	"carillon/job"
	"carillon/run"
)

// InputStream provides the inputs for Model.PredictStream. It reads them as they are needed.
type InputStream struct {
	inputs  iter.Seq2[schema.Input, error] // ends after its first error
	count   int                            // the number of inputs, or 0 if it is unknown
	columns []string                       // the union of the records' field names; nil if all records have the same fields
}

// StreamTexts returns a stream of texts.
func StreamTexts(texts ...string) InputStream {
	inputs := func(yield func(schema.Input, error) bool) {
		for _, in := range schema.Texts(texts...) {
			if !yield(in, nil) {
				return
			}
		}
	}
	return InputStream{inputs: inputs, count: len(texts)}
}

// StreamLines returns a stream of the lines of r, without the white space around them. The stream fails if r is
// empty. name identifies r in error messages.
func StreamLines(name string, r io.Reader) InputStream {
	inputs := func(yield func(schema.Input, error) bool) {
		lines := bufio.NewReader(r)
		if _, err := lines.Peek(1); err == io.EOF {
			yield(schema.Input{}, job.BadInput(fmt.Errorf("%s has no text", name)))
			return
		}

		for {
			line, err := lines.ReadString('\n')
			if err != nil && err != io.EOF {
				yield(schema.Input{}, fmt.Errorf("%s: %w", name, err))
				return
			}
			if line != "" {
				in := schema.Texts(strings.TrimSpace(line))[0]
				if !yield(in, nil) {
					return
				}
			}
			if err == io.EOF {
				return
			}
		}
	}
	return InputStream{inputs: inputs}
}

// StreamFile returns a stream of the inputs that ReadInputs would return. It reads the file once to count the
// records and to find their fields. The stream then reads the file a second time, so the file must not be a pipe,
// and ctx must stay valid until the stream ends.
//
// PredictStream predicts the inputs in chunks. StreamFile fails if a record in the first chunk cannot be read. For an
// unreadable record in a later chunk, it emits a warning, and returns a stream that fails when it reaches that record.
func (r Reader) StreamFile(ctx context.Context, d job.Dataset) (InputStream, error) {
	d = r.WithFileKeys(ctx, d)

	wanted := slices.Concat(d.InputColumns(), d.Template.Columns(), r.Input.Columns())
	progress := func(count int) { r.Env.Progress("reading "+d.Path, count, 0) }

	survey, err := schema.SurveyRecords(ctx, r.Env.Hub(), d, wanted, progress)
	if err != nil {
		return InputStream{}, job.BadInput(err)
	}
	if survey.Err != nil && survey.Count < chunkSize(r.Task) {
		return InputStream{}, job.BadInput(survey.Err)
	}

	parser, err := r.fileParser(survey.Samples, survey.Count, d)
	if err != nil {
		return InputStream{}, err
	}
	if survey.Err != nil {
		r.Env.Emit(run.Warning{Text: fmt.Sprintf("only the first %d records can be predicted: %v", survey.Count, survey.Err)})
	}

	inputs := func(yield func(schema.Input, error) bool) {
		for record, err := range survey.Records {
			if err != nil {
				yield(schema.Input{}, job.BadInput(err))
				return
			}
			if !yield(parser.Input(record), nil) {
				return
			}
		}
	}
	return InputStream{inputs: inputs, count: survey.Count, columns: survey.Columns}, nil
}
