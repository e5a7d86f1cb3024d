package flv

import (
	"bytes"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bluenviron/gortmplib/pkg/amf0"
)

const (
	// maxQueuedData bounds the data messages that wait in a DataRelay, in bytes. Each counts for frameOverhead more.
	maxQueuedData = 256 << 10
	// dataTimeout is how long one of them waits for its place in a running output.
	dataTimeout = time.Second
)

// SetDataFrame precedes a data message that an RTMP server is to keep for later viewers.
const SetDataFrame = "\x02\x00\x0d@setDataFrame"

const onMetaData = "\x02\x00\x0aonMetaData"

// A DataRelay carries an encoder's data messages, such as onMetaData and onCuePoint, past the RTP tracks to one FLV
// output. The output has other timestamps, so a message keeps its distance from the keyframe before it.
//
// The zero value is ready to use. One goroutine may call Write while another calls the other methods.
type DataRelay struct {
	in  keyframe // the last of the encoder
	out keyframe // the last of the output

	mu       sync.Mutex
	metadata amf0.Object // the encoder's latest
	own      amf0.Object // the output's
	queue    []dataMessage
	size     int
	dropped  int
}

// A keyframe is recognized by its last bytes, which repackaging leaves as they are. It is zero without video.
type keyframe struct {
	tail [16]byte
	time uint32
}

func (k *keyframe) update(t Tag) {
	if t.Type == Video && t.IsKey() {
		*k = keyframe{time: t.Time}
		copy(k.tail[:], t.Body[max(0, len(t.Body)-len(k.tail)):])
	}
}

type dataMessage struct {
	Tag
	after    keyframe
	deadline time.Time // zero until an output has seen it
}

// Write takes the encoder's next tag.
func (r *DataRelay) Write(t Tag) {
	r.in.update(t)
	if t.Type != Data {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if fields := metadataIn(t.Body); fields != nil {
		r.metadata = fields
	}
	if r.size+len(t.Body) > maxQueuedData {
		r.dropped++
		return
	}
	t.Body = bytes.Clone(t.Body)
	r.queue, r.size = append(r.queue, dataMessage{Tag: t, after: r.in}), r.size+len(t.Body)+frameOverhead
}

// metadataIn returns the fields of an onMetaData message, or nil for any other.
func metadataIn(body []byte) (fields amf0.Object) {
	if rest, ok := bytes.CutPrefix(bytes.TrimPrefix(body, []byte(SetDataFrame)), []byte(onMetaData)); ok {
		if values := DecodeAMF(rest); len(values) > 0 {
			fields, _ = values[0].(amf0.Object)
		}
	}
	return fields
}

// Start begins an output. It returns the metadata to send in place of own, which is that of a Packager.
func (r *DataRelay) Start(own []byte) []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.own, r.out = metadataIn(own), keyframe{}
	r.queue = slices.DeleteFunc(r.queue, func(m dataMessage) bool {
		isMetadata := metadataIn(m.Body) != nil
		if isMetadata {
			r.size -= len(m.Body) + frameOverhead
		}
		return isMetadata
	})
	return r.merge(r.metadata)
}

// merge returns the message for the encoder's metadata, corrected for tracks that are converted or left out.
func (r *DataRelay) merge(encoder amf0.Object) []byte {
	all := slices.DeleteFunc(slices.Clone(encoder), func(e amf0.ObjectEntry) bool {
		isFormat := slices.Contains([]string{"videocodecid", "audiocodecid", "audiosamplerate", "audiochannels"}, e.Key)
		return isFormat || strings.HasSuffix(e.Key, "TrackIdInfoMap")
	})
	for _, e := range r.own {
		if _, isSet := all.Get(e.Key); !isSet {
			all = append(all, e)
		}
	}
	return EncodeAMF("@setDataFrame", "onMetaData", amf0.ECMAArray(all))
}

// Before returns the messages that precede the output's next audio or video tag.
func (r *DataRelay) Before(next Tag) (due []Tag) {
	defer r.out.update(next)
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := len(r.queue) - 1; i >= 0 && r.queue[i].deadline.IsZero(); i-- {
		r.queue[i].deadline = time.Now().Add(dataTimeout)
	}
	missed := slices.IndexFunc(r.queue, func(m dataMessage) bool { return m.after.tail == r.out.tail })
	for len(r.queue) > 0 {
		m := &r.queue[0]
		at, isDue := m.timeIn(r.out, next.Time)
		if !isDue && len(due) >= missed {
			break
		}
		r.size -= len(m.Body) + frameOverhead
		if fields := metadataIn(m.Body); fields != nil {
			m.Body = r.merge(fields)
		}
		due, r.queue = append(due, Tag{Data, at, m.Body}), slices.Delete(r.queue, 0, 1)
	}
	return due
}

// timeIn returns the message's time in an output whose last keyframe is key, and whether that has been reached at now.
// A message whose keyframe the output lacks, as after a reconnect, gets the time now.
func (m *dataMessage) timeIn(key keyframe, now uint32) (at uint32, isDue bool) {
	const maxLateness = 1000 // ms; some encoders give all data the time 0
	at = key.time + m.Time - m.after.time
	late := int32(now - at)
	switch isInGOP := m.after.tail == key.tail; {
	case m.after == keyframe{}, isInGOP && late > maxLateness, isInGOP && int64(late) > int64(now):
		return now, true
	case isInGOP && late >= 0:
		return at, true
	}
	return now, time.Now().After(m.deadline)
}

// TakeDropped returns how many messages have not fit the queue since the last call.
func (r *DataRelay) TakeDropped() (n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n, r.dropped = r.dropped, 0
	return n
}
