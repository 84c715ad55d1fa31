package track

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"hash/crc32"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"carillon/job/recipe"
)

// The field numbers in event.proto and summary.proto
// (https://github.com/tensorflow/tensorboard/tree/master/tensorboard/compat/proto).
const (
	eventTime    = 1
	eventStep    = 2
	eventVersion = 3
	eventSummary = 5

	summaryValue = 1

	valueTag      = 1
	valueSimple   = 2
	valueMetadata = 9

	metadataPlugin = 1
	pluginName     = 1
	pluginContent  = 2
)

// The field numbers in TensorBoard's plugins/hparams/plugin_data.proto, in a map's entry, and in google.protobuf.Value.
const (
	contentSession = 3

	sessionHyperparameters = 1
	sessionGroup           = 4

	entryKey   = 1
	entryValue = 2

	kindNumber = 2
	kindString = 3
)

// encodeVersion returns the first record of an event file.
func encodeVersion(at time.Time) []byte {
	return appendRecord(nil, newEvent(at, 0).withString(eventVersion, "brain.Event:2"))
}

// encodeHyperparameters returns the record for TensorBoard's HParams table, which shows id as the trial's name.
func encodeHyperparameters(at time.Time, id string, settings []recipe.Setting) []byte {
	session := message{}.withString(sessionGroup, id)
	for _, setting := range settings {
		entry := message{}.withString(entryKey, setting.Key).withBytes(entryValue, encodeSetting(setting))
		session = session.withBytes(sessionHyperparameters, entry)
	}

	content := message{}.withBytes(contentSession, session)
	plugin := message{}.withString(pluginName, "hparams").withBytes(pluginContent, content)
	metadata := message{}.withBytes(metadataPlugin, plugin)
	value := message{}.withString(valueTag, "_hparams_/session_start_info").withBytes(valueMetadata, metadata)
	summary := message{}.withBytes(summaryValue, value)

	return appendRecord(nil, newEvent(at, 0).withBytes(eventSummary, summary))
}

func encodeSetting(setting recipe.Setting) message {
	if number, err := json.Number(setting.Value).Float64(); err == nil {
		return message{}.withDouble(kindNumber, number)
	}
	return message{}.withString(kindString, setting.Text())
}

// encodePoints returns one record for each step of the points.
func encodePoints(points []point) (records []byte) {
	var summary message

	for i, p := range points {
		value := message{}.withString(valueTag, p.name).withFloat(valueSimple, float32(p.value))
		summary = summary.withBytes(summaryValue, value)

		endsStep := i+1 == len(points) || points[i+1].step != p.step
		if endsStep {
			records = appendRecord(records, newEvent(p.time, p.step).withBytes(eventSummary, summary))
			summary = nil
		}
	}
	return records
}

func newEvent(at time.Time, step uint64) message {
	event := message{}.withDouble(eventTime, float64(at.UnixMilli())/1000)
	if step == 0 {
		return event // Protocol buffers omit a default value.
	}
	return event.withVarint(eventStep, step)
}

// eventFile summarizes an event file, up to its first incomplete or damaged record.
type eventFile struct {
	id    string // id of the run that wrote the file
	steps lastSteps
	size  int // size of the intact records, in bytes
}

func scanEvents(data []byte) eventFile {
	file := eventFile{steps: lastSteps{}}

	for {
		event, ok := firstRecord(data[file.size:])
		if !ok {
			return file
		}
		file.size += headerBytes + len(event) + checksumBytes

		step, _ := protowire.ConsumeVarint(event.get(eventStep))
		for _, value := range event.get(eventSummary).all(summaryValue) {
			if session := value.get(valueMetadata, metadataPlugin, pluginContent, contentSession); session != nil {
				file.id = string(session.get(sessionGroup))
			} else {
				file.steps[string(value.get(valueTag))] = step
			}
		}
	}
}

// A TFRecord consists of its length and its data, each followed by a checksum
// (https://www.tensorflow.org/tutorials/load_data/tfrecord#tfrecords_format_details).
const (
	checksumBytes = 4
	headerBytes   = 8 + checksumBytes
)

func appendRecord(dst, data []byte) []byte {
	length := binary.LittleEndian.AppendUint64(nil, uint64(len(data)))
	dst = append(dst, length...)
	dst = binary.LittleEndian.AppendUint32(dst, maskedCRC(length))

	dst = append(dst, data...)
	return binary.LittleEndian.AppendUint32(dst, maskedCRC(data))
}

// firstRecord returns the data of the first record, and whether that record is intact.
func firstRecord(records []byte) (data message, ok bool) {
	room := len(records) - headerBytes - checksumBytes
	if room < 0 {
		return nil, false
	}

	length := binary.LittleEndian.Uint64(records)
	if length > uint64(room) {
		return nil, false
	}

	// Encoding the data again and comparing the bytes verifies both checksums.
	data = records[headerBytes:][:length]
	return data, bytes.HasPrefix(records, appendRecord(nil, data))
}

func maskedCRC(data []byte) uint32 {
	crc := crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli))
	return (crc>>15 | crc<<17) + 0xa282ead8
}
