package segmented

import (
	"encoding/json"
	"errors"
	"io"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/hashicorp/golang-lru/v2/simplelru"

	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/timeshift"
)

// maxPlayheads bounds Playheads. One takes about 200 bytes.
const maxPlayheads = 1 << 16

// Playheads remembers how far the players of delayed playlists are. Their names say that too, but only as long as the
// window has the same gaps since their start. Those change when an edge leaves or returns.
type Playheads struct {
	known simplelru.LRUCache[playerKey, playhead]
	ends  simplelru.LRUCache[renditionKey, time.Time] // the latest that a window has had
}

type renditionKey struct{ stream, name string }

// A playerKey is the same for all media playlists of a player.
type playerKey struct {
	stream       string
	start, began int64
}

// A playhead is the recorded time that is due at some time.
type playhead struct{ due, at time.Time }

// NewPlayheads returns an empty set.
func NewPlayheads() Playheads {
	known, _ := lru.New[playerKey, playhead](maxPlayheads) // fails only for a size below 1
	ends, _ := lru.New[renditionKey, time.Time](maxPlayheads)
	return Playheads{known, ends}
}

// Advance makes a playlist continue from where its player is. It fails while the window or the rendition has lost its
// media from there on, since the media sequence would go back.
func (p Playheads) Advance(f *File, w *timeshift.Window, now time.Time) error {
	v, recorded := &f.view, timeline(w.History())
	if !v.isDelayed() {
		return nil
	}
	key := playerKey{w.Stream, v.Start.UnixMilli(), v.Began.UnixMilli()}
	v.playhead, _ = p.known.Get(key)
	if v.playhead.due.After(recorded[len(recorded)-1].End) || p.hasLost(w, f.rendition, v.playhead.due) {
		return timeshift.ErrEdgeSilent
	}
	if oldest := w.Ranges()[0].Start; v.playhead.due.Before(oldest) {
		v.playhead.due = oldest
	}
	p.known.Add(key, playhead{recorded.timeAt(v.dueOffset(recorded, now)), now})
	return nil
}

// hasLost reports whether a rendition ends before due, and has ended later. The stand-in of a missing edge may record
// only the other renditions.
func (p Playheads) hasLost(w *timeshift.Window, rendition string, due time.Time) bool {
	key, end, oldest := renditionKey{w.Stream, rendition}, w.EndOf(rendition), time.Now().Add(-w.Length)
	latest, _ := p.ends.Get(key)
	if end.After(latest) && end.After(oldest) { // clients can invent names
		p.ends.Add(key, end)
	}
	return due.After(end) && latest.Sub(end) > manifest.Tolerance && latest.After(oldest)
}

// A wirePlayhead is what processes of different versions exchange, so fields may only be added.
type wirePlayhead struct {
	Stream       string
	Start, Began int64
	Due, At      time.Time
}

// A wireEnd is an entry of Playheads.ends. Fields may only be added.
type wireEnd struct {
	Stream, Rendition string
	End               time.Time
}

// Export writes two JSON arrays for the new process of an upgrade: the playheads, and the ends of the renditions.
func (p Playheads) Export(w io.Writer) error {
	var all []wirePlayhead
	for _, key := range p.known.Keys() {
		if h, ok := p.known.Peek(key); ok {
			all = append(all, wirePlayhead{key.stream, key.start, key.began, h.due, h.at})
		}
	}
	var ends []wireEnd
	for _, key := range p.ends.Keys() {
		if end, ok := p.ends.Peek(key); ok {
			ends = append(ends, wireEnd{key.stream, key.name, end})
		}
	}
	e := json.NewEncoder(w)
	return errors.Join(e.Encode(all), e.Encode(ends))
}

// Import adds what Export has written. The second array is optional.
func (p Playheads) Import(r io.Reader) error {
	var all []wirePlayhead
	var ends []wireEnd
	d := json.NewDecoder(r)
	err := d.Decode(&all)
	if err == nil && d.More() {
		err = d.Decode(&ends)
	}
	for _, e := range ends {
		p.ends.Add(renditionKey{e.Stream, e.Rendition}, e.End)
	}
	for _, h := range all {
		p.known.Add(playerKey{h.Stream, h.Start, h.Began}, playhead{h.Due, h.At})
	}
	return err
}
