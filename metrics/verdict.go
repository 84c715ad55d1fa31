package metrics

// The simple answers that a model is compared with, by their names in a Match.
const (
	CopyInput     = "copy_input"
	FirstSentence = "first_sentence"
	TFIDF         = "tfidf"
	LongerAnswer  = "longer_answer" // of a pair is taken for the better one
)

// Standing says how a model compares with a baseline.
type Standing string

// The standings.
const (
	Better  Standing = "better"
	Unclear Standing = "unclear" // the difference is not significant
	Worse   Standing = "worse"

	NoBetter Standing = "no_better" // only in a Headline: the model has no lead
	FarWorse Standing = "far_worse" // only in a Headline: its loss is many times as high
)

// Match compares a model with a baseline by one metric, on the records for which both have a prediction.
type Match struct {
	Column   string   `json:"column,omitempty"` // the baseline is a column of the data,
	Simple   string   `json:"simple,omitempty"` // or a simple answer
	Metric   string   `json:"metric"`
	Model    float64  `json:"model"`
	Baseline float64  `json:"baseline"`
	Groups   int      `json:"groups"` // independent records, or groups of records
	Margin   float64  `json:"margin"` // the smallest difference that is significant at p = 0.05
	Standing Standing `json:"standing"`
}

// MinGroups is the smallest number of groups that can show a difference. With five, chance alone puts one side ahead in
// all of them in one case in sixteen.
const MinGroups = 6

// Decided returns the match with its Standing.
func (m Match) Decided() Match {
	switch gain := Named(m.Metric).Gain(m.Model, m.Baseline); {
	case m.Groups < MinGroups || max(gain, -gain) <= m.Margin:
		m.Standing = Unclear
	case gain > 0:
		m.Standing = Better
	default:
		m.Standing = Worse
	}
	return m
}
