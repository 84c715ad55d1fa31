package decoding

import (
	"cmp"
	"slices"
	"sort"

	"carillon/internal/strictmath"
)

// minScore is a log-probability below all real ones.
const minScore = -1e9

// beamSearch generates the text with the highest probability that it finds by extending
// several candidates (beams) at a time, as transformers does.
type beamSearch struct {
	sampler
	beams    []beam // NumBeams unfinished texts, the most probable first
	finished []beam // at most NumBeams complete texts, the best first
	stopped  bool
}

// beam is one candidate text.
type beam struct {
	added []int32
	from  int     // the row of the batch whose text this beam extends
	token int32   // the newest token, which may be StopToken
	score float64 // log-probability; for a complete text divided by length^LengthPenalty
	ended bool
}

// newBeamSearch starts all beams with the same prompt. All but the first get minScore, because otherwise the first
// step would extend every beam with the same token.
func newBeamSearch(prompt sampler) *beamSearch {
	s := &beamSearch{sampler: prompt, beams: make([]beam, prompt.config.NumBeams)}
	for i := range s.beams[1:] {
		s.beams[1+i].score = minScore
	}
	return s
}

func (s *beamSearch) Done() bool { return s.stopped }

func (s *beamSearch) Text() []int32 {
	if len(s.finished) == 0 {
		return nil
	}
	return s.finished[0].added
}

// Add extends the beams with the most probable next tokens. Up to NumBeams candidates may end in the stop token, so it
// considers twice that many, to have enough left to continue.
func (s *beamSearch) Add(logits []float32) (tokens, from []int32) {
	n := s.config.NumBeams
	length := 1 + len(s.beams[0].added)
	best := s.topBeams(logits, 2*n)

	var running []beam
	for i, b := range best {
		switch {
		case b.ended && i < n:
			b.score /= strictmath.Pow(float64(length), s.config.LengthPenalty)
			s.finished = append(s.finished, b)
		case !b.ended && len(running) < n:
			running = append(running, b)
		}
	}

	slices.SortStableFunc(s.finished, func(a, b beam) int { return cmp.Compare(b.score, a.score) })
	s.finished = s.finished[:min(n, len(s.finished))]

	s.stopped = len(running) == 0 || s.canStop(running[0].score, length)
	if s.stopped {
		s.emitTokens()
		return make([]int32, n), make([]int32, n)
	}

	// The model's batch has a fixed n rows for this prompt. If fewer beams are left, add placeholders, whose low score
	// keeps them from being chosen.
	for len(running) < n {
		running = append(running, beam{added: running[0].added, from: running[0].from, token: running[0].token, score: minScore})
	}

	s.beams = running
	for _, b := range running {
		tokens = append(tokens, b.token)
		from = append(from, int32(b.from))
	}
	return tokens, from
}

// topBeams returns the k most probable texts that are one token longer, the best first.
func (s *beamSearch) topBeams(logits []float32, k int) []beam {
	vocab := len(logits) / len(s.beams)
	best := make([]beam, 0, k+1)
	for row, b := range s.beams {
		for token, p := range s.logProbs(logits[row*vocab:(row+1)*vocab], b.added) {
			next := beam{added: b.added, from: row, token: int32(token), score: b.score + float64(p)}
			if len(best) == k && cmp.Compare(next.score, best[k-1].score) <= 0 {
				continue
			}

			// Insert after the beams with an equal score.
			at := sort.Search(len(best), func(i int) bool { return cmp.Less(best[i].score, next.score) })
			best = slices.Insert(best, at, next)
			best = best[:min(k, len(best))]
		}
	}

	for i := range best {
		s.appendToken(&best[i])
	}
	return best
}

// appendToken appends b.token to b.added, unless it is StopToken, and sets b.ended.
func (s *beamSearch) appendToken(b *beam) {
	if b.token == s.config.StopToken {
		b.ended = true
		return
	}

	b.added = append(slices.Clip(b.added), b.token)
	b.ended = s.complete(b.added)
}

// logProbs returns the log-probability of each token as the next one of a row, with the
// repetition penalty.
func (s *beamSearch) logProbs(logits []float32, added []int32) []float32 {
	largest := float64(slices.Max(logits))
	sum := 0.0
	for _, x := range logits {
		sum += strictmath.Exp(float64(x) - largest)
	}

	all := make([]float32, len(logits))
	for i, x := range logits {
		all[i] = float32(float64(x) - largest - strictmath.Log(sum))
	}
	return s.config.penalize(all, slices.Concat(s.tokens, added))
}

// canStop reports whether the search may end, as defined by Strategy.EarlyStopping. best and length are the score
// and the length of the most probable unfinished text.
func (s *beamSearch) canStop(best float64, length int) bool {
	if len(s.finished) < s.config.NumBeams {
		return false
	}
	if s.config.EarlyStopping == "true" {
		return true
	}

	if s.config.EarlyStopping == "never" && s.config.LengthPenalty > 0 {
		length = s.config.MaxNewTokens
	}
	worst := s.finished[len(s.finished)-1].score
	return best/strictmath.Pow(float64(length), s.config.LengthPenalty) <= worst
}

// emitTokens calls OnToken for each token of the result.
func (s *beamSearch) emitTokens() {
	for _, token := range s.Text() {
		if s.config.OnToken != nil {
			s.config.OnToken(s.promptIndex, token)
		}
	}
}
