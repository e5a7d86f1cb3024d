// Package dash lists the segments of live HLS as DASH does (ISO/IEC 23009-1), with pictures and sound apart.
//
// It keeps no media, and costs nothing until somebody asks: a segment is taken apart then, once for all. It knows nothing of
// HTTP, sessions or rights.
//
// The time of its manifests is that of this machine's clock since 1970, whichever packager made a segment. So players go on
// when the packager is another one, and when the source was away: there is a gap then. Other pictures are another Period.
package dash

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"strconv"
	"strings"
	"sync"
	"time"

	"weir/splitter/hls"
	"weir/splitter/internal/format/codec"
)

// Prefix is that of all names in manifests.
const Prefix = hls.Prefix + "dash_"

// A Lister makes the manifests of one flow. Any goroutine may use it.
type Muxer struct {
	source *hls.Muxer
	query  string
	id     string // in names: those of two listers differ

	mu      sync.Mutex
	newest  int64  // segment in text
	text    []byte // but for its end
	periods []*period
}

// New lists what a muxer has. The query is added to all that manifests name, with no question mark.
func New(from *hls.Muxer, query string) *Muxer {
	var b [4]byte
	rand.Read(b[:]) //nolint:errcheck // never fails
	return &Muxer{source: from, query: query, id: hex.EncodeToString(b[:])}
}

// Manifest tells what there is now. It waits for the first segments.
func (mux *Muxer) Manifest(ctx context.Context) (*hls.Response, error) {
	all, listed, err := mux.source.Segments(ctx)
	if err != nil {
		return nil, err
	}
	mux.mu.Lock()
	defer mux.mu.Unlock()
	if n := all[len(all)-1].Number; n > mux.newest {
		mux.newest, mux.text = n, mux.render(all[len(all)-listed:])
	}
	return &hls.Response{Type: "application/dash+xml", Pieces: [][]byte{mux.text, manifestFooter()}}, nil
}

// ErrSoon says that a segment is there now, and in the next manifest.
var ErrRetry = errors.New("the segment has just come: it is in the manifest")

// Get answers for what manifests name. ffmpeg also asks for what follows the last segment, again and again until that
// is there, and then once more by the manifest. So it is told to come again, when it is worth it.
func (mux *Muxer) Get(ctx context.Context, name string) (*hls.Response, error) {
	all, _, err := mux.source.Segments(ctx)
	if err != nil {
		return nil, err
	}
	track, kind, number := mux.parseFileName(name)
	for i := range all {
		if pieces := file(&all[i], track, kind, number); pieces != nil {
			return &hls.Response{Type: "video/mp4", Pieces: pieces, Keeps: 6 * mux.source.TargetDuration()}, nil
		}
	}
	if last := &all[len(all)-1]; kind == "seg" && hasTrack(last, track) && isSegmentEnd(last, track, number) {
		if err := mux.source.WaitSegment(ctx, last.Number); err != nil {
			return nil, err
		}
		return nil, ErrRetry
	}
	return nil, hls.ErrNotFound
}

// file is what a segment has of a track: its media if it is shown at a time, or its head.
func file(s *hls.Segment, track int, kind string, number int64) [][]byte {
	switch {
	case !hasTrack(s, track):
	case kind == "init" && number == int64(s.Inits):
		return [][]byte{s.Head.Tracks()[track].Head}
	case kind == "seg":
		if at, duration, offset := trackSpan(s, track); duration > 0 && at == number {
			return s.Tracks()[track].Fragment(s.Number, offset)
		}
	}
	return nil
}

func hasTrack(s *hls.Segment, track int) bool { return track >= 0 && track < len(s.Head.Tracks()) }

// follows reports whether a time is where a segment ends.
func isSegmentEnd(s *hls.Segment, track int, time int64) bool {
	at, duration, _ := trackSpan(s, track)
	return duration > 0 && at+duration == time
}

// name is what a file of a track is called, up to its number.
func (mux *Muxer) filePrefix(track int, kind string) string {
	return Prefix + mux.id + "_" + strconv.Itoa(track) + "_" + kind + "_"
}

// parse returns what name makes names of; no kind if it did not.
func (mux *Muxer) parseFileName(name string) (track int, kind string, number int64) {
	rest, ours := strings.CutPrefix(name, Prefix+mux.id+"_")
	rest, _, _ = strings.Cut(rest, ".")
	fields := strings.Split(rest, "_")
	if !ours || len(fields) != 3 {
		return 0, "", 0
	}
	track, err := strconv.Atoi(fields[0])
	number, bad := strconv.ParseInt(fields[2], 10, 64)
	if err != nil || bad != nil {
		return 0, "", 0
	}
	return track, fields[1], number
}

// place is when a track of a segment is shown by the clock of manifests, and for how long, and by how much that clock is
// ahead of the flow's. All are ticks of the track. It lasts for 0 if there is nothing of the track.
func trackSpan(s *hls.Segment, track int) (at, duration, offset int64) {
	offset = codec.Ticks(time.Duration(s.Zero.UnixNano()), s.Head.Tracks()[track].Rate)
	at, duration = s.Tracks()[track].Span()
	return at + offset, duration, offset
}
