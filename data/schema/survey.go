package schema

import (
	"context"
	"fmt"
	"iter"
	"slices"

	"carillon/data/records"
	"carillon/internal/hub"
	"carillon/job"
)

// Survey summarizes a first pass over a dataset on which a model is to predict. Some decisions, such as which field
// holds the text, depend on all records. The survey keeps just enough to make them, so that a second pass can stream
// the records without holding them all in memory.
type Survey struct {
	// Records iterates over the dataset again, and yields the same records as ReadRecords. It stops at the first error.
	Records iter.Seq2[records.Record, error]

	Count   int              // number of records that were read successfully
	Columns []string         // all field names, in the order of their first appearance
	Samples []records.Record // the first record of each file, and the first record that contains each field
	Err     error            // the error that ended the pass, or nil if all records were read
}

// SurveyRecords reads a whole dataset, but keeps only a few sample records. These include the first record with each
// wanted field, which may be nested, such as translation.en. It calls progress periodically with the number of records
// so far. It returns an error if no record can be read.
func SurveyRecords(ctx context.Context, client hub.Client, d job.Dataset, wanted []string, progress func(int)) (*Survey, error) {
	const progressInterval = 4096 // records

	selected, err := selectRecords(eachRecord(ctx, client, d), d)
	if err != nil {
		return nil, err
	}

	s := &Survey{Records: selected}
	seen := map[string]bool{}
	missing := slices.Clone(wanted)

	for r, err := range selected {
		if err != nil {
			s.Err = err
			break
		}

		isSample := s.Count == 0 || r.File != s.Samples[len(s.Samples)-1].File
		for _, name := range r.Names() {
			if !seen[name] {
				seen[name] = true
				s.Columns = append(s.Columns, name)
				isSample = true
			}
		}

		wereMissing := len(missing)
		missing = slices.DeleteFunc(missing, func(name string) bool { return HasField([]records.Record{r}, name) })
		if isSample || len(missing) < wereMissing {
			s.Samples = append(s.Samples, r)
		}

		s.Count++
		if s.Count%progressInterval == 0 {
			progress(s.Count)
		}
	}

	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if s.Count > 0 {
		return s, nil
	}

	if s.Err != nil {
		return nil, s.Err
	}
	return nil, noRecordsError(d)
}

func noRecordsError(d job.Dataset) error { return fmt.Errorf("%s: there are no records", d.Path) }

// eachRecord yields the records of a dataset. Each line of a plain text is a record. It stops at the first error.
func eachRecord(ctx context.Context, client hub.Client, d job.Dataset) iter.Seq2[records.Record, error] {
	return func(yield func(records.Record, error) bool) {
		for r, err := range records.ReadLines(ctx, client, d) {
			if err != nil {
				yield(records.Record{}, records.InFile(d.Path, err))
				return
			}
			if !yield(r, nil) {
				return
			}
		}
	}
}

// selectRecords filters the records by the dataset's split and limit settings. The selection depends on the total
// number of records, so it first reads them all to count them.
func selectRecords(all iter.Seq2[records.Record, error], d job.Dataset) (iter.Seq2[records.Record, error], error) {
	if d.Split == "" && d.Limit == 0 {
		return all, nil
	}

	count := 0
	for _, err := range all {
		if err != nil {
			return nil, err
		}
		count++
	}
	indices := d.Select(count)

	return func(yield func(records.Record, error) bool) {
		index := 0
		for r, err := range all {
			_, isSelected := slices.BinarySearch(indices, index)
			index++

			if err == nil && !isSelected {
				continue
			}
			if !yield(r, err) {
				return
			}
		}
	}, nil
}
