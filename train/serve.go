package train

import (
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"carillon/checkpoint"
	"carillon/job"
	"carillon/train/roster"
)

const (
	// A node keeps the gradient sums of its last steps for nodes that have missed them. keptBytes is about how much
	// memory they may use: enough for sixteen sums of an adapter, or for one of a large model in full fine-tuning.
	keptBytes = 64 << 20
	// sumsForJoiners is the minimum number of sums to keep while another node is catching up in order to join. The
	// joiner fetches a sum while the next step runs, and may be a little late.
	sumsForJoiners = 3
	// joinerSteps is the number of steps after a joiner's last request for which sumsForJoiners still applies.
	joinerSteps = 20
)

// keptSums returns how many gradient sums a node keeps for others, if each has size values.
func keptSums(size int) int { return max(1, min(16, keptBytes/(4*max(1, size)))) }

// SumsInMemory returns how many gradient sums of size values a node holds during a step, including the sum that
// the step is building.
func SumsInMemory(size, nodes int, joining bool) int {
	switch keep := keptSums(size); {
	case joining:
		return max(keep, sumsForJoiners) + 1
	case keep > 1 || nodes > 1:
		return keep + 1
	}
	// A single node with a large model builds each sum in the memory of the previous one.
	return 1
}

// stateServer serves slices of the published state, and the most recent gradient sums, to the fetchers of other
// nodes.
type stateServer struct {
	roster func() roster.Roster // returns the current roster; it takes membership.mu, so mu must not be held
	keep   int                  // how many sums to keep

	// writeBack brings the host's vectors up to date, if the state is on the devices. It takes other locks, so mu must not be held.
	writeBack func() error

	mu            sync.Mutex // guards the fields below; taken after replica.mu
	state         State      // the host's vectors, which it shares with the trainer
	proof         proof
	step          uint64        // the latest step, which is after that of state if the devices have run it
	tentative     bool          // whether the steps after that of state are hidden from other nodes
	pauses        int           // the number of callers that have paused the server
	resumed       chan struct{} // closed when the pause ends; nil if the server is not paused
	sums          []finishedSum // the last sums, for nodes that missed them
	spare         []byte        // memory of the last sum that was removed
	keepMoreUntil uint64        // up to this step, keep at least sumsForJoiners sums, because a node is joining
	lastAsked     time.Time     // when a node that is not a member last asked for data
}

type finishedSum struct {
	canonical []byte
	proof     // identifies the state that results from the sum
}

// publish sets the state to serve.
func (s *stateServer) publish(state State, checksums checkpoint.Checksums) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.state = state
	s.proof = proof{step: state.Step, digest: state.Digest, checksums: checksums}
	s.step = state.Step
}

// keepSum records a step that has led to the state at. sum is its encoded gradient sum, or nil if the host has not seen it.
func (s *stateServer) keepSum(at proof, sum []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.step = at.step
	if sum == nil {
		return
	}

	// The kept sums must be from consecutive steps.
	if len(s.sums) > 0 && s.sums[len(s.sums)-1].step+1 != at.step {
		s.sums = nil
	}

	keep := s.keep
	if at.step <= s.keepMoreUntil {
		keep = max(keep, sumsForJoiners)
	}
	for len(s.sums) >= keep {
		s.spare = s.sums[0].canonical
		s.sums = slices.Delete(s.sums, 0, 1)
	}

	s.sums = append(s.sums, finishedSum{canonical: sum, proof: at})
}

func (s *stateServer) setTentative(tentative bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.tentative = tentative
}

// sumMemory returns a recycled buffer for a step's encoded sum, which the caller later passes to keepSum. This
// saves full fine-tuning from allocating hundreds of megabytes in each step.
func (s *stateServer) sumMemory(step uint64, alone bool) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()

	// Sums are kept only for other nodes. If there is no other member and none is joining, the single sum that is
	// kept of a large model can be overwritten, which saves the memory for a second one.
	lastSumUnused := alone && s.keep == 1 && len(s.sums) == 1 && step > s.keepMoreUntil
	if lastSumUnused {
		s.spare = s.sums[0].canonical
		s.sums = nil
	}

	b := s.spare[:0]
	s.spare = nil
	return b
}

// pause stops serving slices of the state until resume is called. It is used while an all-reduce needs the network,
// and while the host's vectors change. Pauses may overlap.
func (s *stateServer) pause() (resume func()) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.pauses++
	if s.pauses == 1 {
		s.resumed = make(chan struct{})
	}

	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()

		s.pauses--
		if s.pauses == 0 {
			close(s.resumed)
			s.resumed = nil
		}
	}
}

// answerState answers a request for a slice of the state. During a pause it waits for up to resumeTimeout if the
// request asks for that. If the pause continues, the answer is empty, and the peer asks again.
func (s *stateServer) answerState(from job.NodeID, payload []byte) ([]byte, error) {
	var req sliceRequest
	if err := json.Unmarshal(payload, &req); err != nil {
		return nil, fmt.Errorf("request for the state from %v: %w", from, err)
	}

	// The write-back cannot be left to the next step, which may be waiting for the node that asks.
	if s.isBehind() {
		if err := s.writeBack(); err != nil {
			return nil, fmt.Errorf("request for the state from %v: %w", from, err)
		}
	}

	timeout := time.After(resumeTimeout)
	for {
		answer, resumed, err := s.slice(from, req)
		if err != nil {
			return nil, err
		}

		isPaused := resumed != nil
		if !isPaused || !req.Wait {
			return answer, nil
		}

		select {
		case <-resumed:
		case <-timeout:
			return answer, nil
		}
	}
}

// isBehind reports whether the devices have run confirmed steps that the host's vectors lack.
func (s *stateServer) isBehind() bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	return s.state.Step < s.step && !s.tentative
}

// slice returns the encoded answer to req. While the server is paused, the answer is empty, and resumed is a channel
// that is closed when the pause ends. Otherwise resumed is nil.
func (s *stateServer) slice(from job.NodeID, req sliceRequest) (answer []byte, resumed chan struct{}, _ error) {
	member := s.roster().Has(from)
	s.mu.Lock()
	defer s.mu.Unlock()

	size := len(s.state.W)
	inRange := 0 <= req.From && req.From < req.To && req.To <= size

	switch {
	case !inRange || req.To-req.From > maxSlice:
		return nil, nil, fmt.Errorf("request for the state from %v: elements %d to %d; expected at most %d of the %d",
			from, req.From, req.To, maxSlice, size)
	case s.state.isEmpty():
		return nil, nil, fmt.Errorf("request for the state from %v: this node is fetching it, too", from)
	case s.resumed != nil:
		return encodeAnswer(proof{}, nil, 0), s.resumed, nil
	}

	if !member {
		s.noteJoiner()
	}
	return encodeAnswer(s.proof, s.state.encodeSlice(req.From, req.To), 0), nil, nil
}

// answerSum answers a request for a gradient sum. If this node does not have the sum, the answer carries only its
// step, from which the peer can tell whether the sum was dropped or is still to come.
func (s *stateServer) answerSum(from job.NodeID, payload []byte) ([]byte, error) {
	var req sumRequest
	if err := json.Unmarshal(payload, &req); err != nil {
		return nil, fmt.Errorf("request for a sum from %v: %w", from, err)
	}

	member := s.roster().Has(from)
	s.mu.Lock()
	defer s.mu.Unlock()

	if !member {
		s.noteJoiner()
	}

	confirmed := s.step
	if s.tentative {
		confirmed = s.state.Step
	}

	for _, sum := range s.sums {
		if sum.step == req.Step && sum.step <= confirmed {
			return encodeAnswer(sum.proof, sum.canonical, req.Off), nil
		}
	}
	return encodeAnswer(proof{step: confirmed}, nil, 0), nil
}

// noteJoiner records a request of a node that is not a member. s.mu is held.
func (s *stateServer) noteJoiner() {
	s.keepMoreUntil = s.step + joinerSteps
	s.lastAsked = time.Now()
}

// hasJoiner reports whether a node that is not a member has asked for data in the last steps.
func (s *stateServer) hasJoiner() bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	return s.step < s.keepMoreUntil
}

// lastJoinerRequest returns when a node that is not a member last asked for data.
func (s *stateServer) lastJoinerRequest() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()

	return s.lastAsked
}
