package train

import "carillon/engine"

// readBackEvery is the number of steps between two checks of the device's memory.
const readBackEvery = 50

// upload copies the parameters to the devices, unless they have them. Its errors are fatal.
func (t *Trainer) upload() error {
	// A state that is still to be fetched or restored has no valid weights. It is skipped here too, because its
	// digest and onDevice are both zero.
	if t.replica.onDevice == t.replica.state.Digest {
		return nil
	}

	weights, err := t.engine.Upload(t.replica.state.W)
	if err != nil {
		return fatal(err)
	}
	return t.uploaded(weights)
}

// uploaded records that the devices have the current weights. Every readBackEvery steps it reads one tensor
// back, to detect bad device memory.
func (t *Trainer) uploaded(weights []float32) error {
	t.replica.uploaded(weights)

	step := t.replica.step()
	if step%readBackEvery != 0 {
		return nil
	}

	p := t.cfg.Params[int(step/readBackEvery)%len(t.cfg.Params)]
	return fatal(t.engine.Verify(p.Name, weights[p.Offset:][:p.Size]))
}

// engineError marks an error of the engine as fatal, unless repeating the step can help.
func engineError(err error) error {
	if engine.IsTransient(err) {
		return err
	}
	return fatal(err)
}
