package remux

import (
	"encoding/binary"
	"encoding/json"
	"slices"
	"sync"

	"weir/splitter/internal/media"
	"weir/splitter/internal/media/flow"
)

// Cues is the stream of subtitles for the player page, which gets them between the fragments of live.mp4. They thus
// need no request of their own, and do not wait for a segment.
var Cues = newKind(packagerFactory[*CueLog]{
	name: "subtitles", newReader: (*flow.Flow).NewHistoryReader, newPackager: ofTracks(newCueLog),
})

// maxCueLog bounds the bytes of a CueLog, which has at least the newest cue.
const maxCueLog = 64 << 10

// A CueLog holds the recent cues of all subtitle tracks, each as JSON in a "free" box, which MP4 parsers skip.
type CueLog struct {
	media.PlainSink
	tracks []media.Track
	keys   []string // of tracks

	mu    sync.Mutex
	boxes [][]byte
	first int // the number of boxes[0]
	size  int
}

// A pageCue is a cue as the page gets it. If its end is unknown, it equals the start.
type pageCue struct {
	Key      string  `json:"key"`
	Start    float64 `json:"start"` // in seconds
	End      float64 `json:"end"`
	Settings string  `json:"settings"`
	Text     string  `json:"text"`
}

func newCueLog(tracks []media.Track) (*CueLog, error) {
	l := &CueLog{}
	l.AddTracks(tracks)
	return l, nil
}

// Tracks implements frames.Sink.
func (l *CueLog) Tracks() []media.Track { return l.tracks }

// AddTracks implements frames.Sink.
func (l *CueLog) AddTracks(all []media.Track) (added []media.Track) {
	for i, key := range media.Keys(all) {
		if all[i].Codec == media.WebVTT && !slices.Contains(l.keys, key) {
			l.tracks, l.keys, added = append(l.tracks, all[i]), append(l.keys, key), append(added, all[i])
		}
	}
	return added
}

// WriteFrame implements frames.Sink.
func (l *CueLog) WriteFrame(f *media.Frame) {
	i := slices.IndexFunc(l.tracks, func(t media.Track) bool { return t.ID == f.Track })
	l.add(l.keys[i], media.CueOf(f))
}

func (l *CueLog) add(key string, c media.Cue) {
	text, _ := json.Marshal(pageCue{key, c.Start.Seconds(), c.End.Seconds(), c.Settings, c.Text}) // cannot fail
	box := slices.Concat(binary.BigEndian.AppendUint32(nil, uint32(8+len(text))), []byte("free"), text)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.boxes = append(l.boxes, box)
	l.size += len(box)
	for l.size > maxCueLog && len(l.boxes) > 1 {
		l.size -= len(l.boxes[0])
		l.boxes[0] = nil
		l.boxes, l.first = l.boxes[1:], l.first+1
	}
}

// Since returns the boxes from the given number on, and the number of the next one. The first has number 0.
func (l *CueLog) Since(number int) (boxes []byte, next int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Concat(l.boxes[max(0, number-l.first):]...), l.first + len(l.boxes)
}

// Close implements Packager.
func (*CueLog) Close() {}
