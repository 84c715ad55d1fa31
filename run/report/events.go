package report

import (
	"encoding/binary"
	"hash/crc32"
	"maps"
	"math"
	"slices"

	"carillon/train"

	"google.golang.org/protobuf/encoding/protowire"
)

// The fields of tensorflow.Event, Summary and Summary.Value
// (https://github.com/tensorflow/tensorboard/blob/master/tensorboard/compat/proto/event.proto).
const (
	eventTime, eventStep, eventVersion, eventSummary = 1, 2, 3, 5
	summaryValue                                     = 1
	valueTag, valueSimple                            = 1, 2
)

// events returns the metrics of all steps as an event file of TensorBoard. began is when the job began, in
// seconds since 1970.
func events(steps []train.Metrics, began float64) []byte {
	first := protowire.AppendTag(eventAt(began, 0), eventVersion, protowire.BytesType)
	out := appendRecord(nil, protowire.AppendString(first, "brain.Event:2"))
	for _, m := range steps {
		began += m.Seconds
		name := m.LossName()
		summary := appendScalar(nil, "train/"+string(name), name.Of(m.Loss))
		for _, key := range slices.Sorted(maps.Keys(m.Objective)) {
			if key != string(name) {
				summary = appendScalar(summary, "train/"+key, m.Objective[key])
			}
		}
		summary = appendScalar(summary, "train/learning_rate", m.LearningRate)
		summary = appendScalar(summary, "train/grad_norm", m.GradNorm)
		summary = appendScalar(summary, "train/tokens_per_second", m.TokensPerSecond)
		if m.EvalLoss != nil {
			summary = appendScalar(summary, "eval/"+string(name), name.Of(*m.EvalLoss))
		}
		e := protowire.AppendTag(eventAt(began, m.Step), eventSummary, protowire.BytesType)
		out = appendRecord(out, protowire.AppendBytes(e, summary))
	}
	return out
}

// eventAt returns the start of an event.
func eventAt(seconds float64, step uint64) []byte {
	e := protowire.AppendTag(nil, eventTime, protowire.Fixed64Type)
	e = protowire.AppendFixed64(e, math.Float64bits(seconds))
	if step == 0 { // the default is left out
		return e
	}
	e = protowire.AppendTag(e, eventStep, protowire.VarintType)
	return protowire.AppendVarint(e, step)
}

// appendScalar appends a Summary.Value to a Summary.
func appendScalar(summary []byte, tag string, x float64) []byte {
	v := protowire.AppendTag(nil, valueTag, protowire.BytesType)
	v = protowire.AppendString(v, tag)
	v = protowire.AppendTag(v, valueSimple, protowire.Fixed32Type)
	v = protowire.AppendFixed32(v, math.Float32bits(float32(x)))
	return protowire.AppendBytes(protowire.AppendTag(summary, summaryValue, protowire.BytesType), v)
}

// appendRecord appends a record of TFRecord's format: its length and the data, each followed by a masked
// CRC-32C (https://www.tensorflow.org/tutorials/load_data/tfrecord#tfrecords_format_details).
func appendRecord(dst, data []byte) []byte {
	length := binary.LittleEndian.AppendUint64(nil, uint64(len(data)))
	dst = binary.LittleEndian.AppendUint32(append(dst, length...), maskedCRC(length))
	return binary.LittleEndian.AppendUint32(append(dst, data...), maskedCRC(data))
}

func maskedCRC(data []byte) uint32 {
	crc := crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli))
	return (crc>>15 | crc<<17) + 0xa282ead8
}
