// Package dash presents the segments of a live HLS muxer as MPEG-DASH (ISO/IEC 23009-1), with separate video and audio.
//
// It stores no media and does no work until a request arrives. A segment is then split by track, once for all viewers.
// The package knows nothing of HTTP.
//
// The manifest's timeline is this machine's Unix time, whichever muxer made a segment. Players therefore continue
// across a change of muxer, and see a source outage as a gap. New parameter sets start a new Period.
package dash

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"sync"
	"time"

	"weir/splitter/hls"
	"weir/splitter/internal/format/codec"
	"weir/splitter/internal/format/manifest"
)

// Prefix starts the name of every file in a manifest.
const Prefix = hls.Prefix + "dash_"

// A Muxer produces the live DASH of one flow. It is safe for concurrent use.
type Muxer struct {
	source *hls.Muxer
	query  string
	id     string // see hls.Muxer.ID

	mu      sync.Mutex
	newest  int64  // number of the last segment in text
	text    []byte // the cached manifest without its footer
	periods []*period
}

// New returns a muxer for the segments of from. query, without a question mark, is appended to every URL in the
// manifest.
func New(from *hls.Muxer, query string) *Muxer {
	return &Muxer{source: from, query: query, id: from.ID()}
}

// Manifest returns the current MPD. It waits until there is a complete segment.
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
	end := manifest.AppendLiveEnd(nil, time.Now())
	return &hls.Response{Type: manifest.MPDType, Pieces: [][]byte{mux.text, end}}, nil
}

// ErrRetry is returned by Get for a segment that was completed during the request. The next manifest lists it.
var ErrRetry = errors.New("the segment has just been completed; reload the manifest")

// Get returns a file that the manifest lists.
//
// ffmpeg also requests the segment after the last one in a tight loop until it exists, and then fetches it again from
// the next manifest. Get therefore holds such a request until the segment is complete, and returns ErrRetry.
func (mux *Muxer) Get(ctx context.Context, name string) (*hls.Response, error) {
	all, _, err := mux.source.Segments(ctx)
	if err != nil {
		return nil, err
	}
	id, track, kind, number := parseFileName(name)
	if id != mux.id {
		return nil, hls.ErrNotFound
	}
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

// file returns one track of s as a file: its init segment if kind is "init", or its media segment if kind is "seg".
// number is the init segment's number or the media's start time. file returns nil if s does not match.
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

// isSegmentEnd reports whether a track of s ends at the given manifest time.
func isSegmentEnd(s *hls.Segment, track int, time int64) bool {
	at, duration, _ := trackSpan(s, track)
	return duration > 0 && at+duration == time
}

// filePrefix returns the start of the file names of a track's init or media segments, without the number that follows.
func (mux *Muxer) filePrefix(track int, kind string) string {
	return Prefix + mux.id + "_" + strconv.Itoa(track) + "_" + kind + "_"
}

// parseFileName splits the name of a muxer's file. id is "" for any other name.
func parseFileName(name string) (id string, track int, kind string, number int64) {
	rest, hasPrefix := strings.CutPrefix(name, Prefix)
	rest, _, _ = strings.Cut(rest, ".")
	fields := strings.Split(rest, "_")
	if !hasPrefix || len(fields) != 4 {
		return "", 0, "", 0
	}
	track, err := strconv.Atoi(fields[1])
	number, bad := strconv.ParseInt(fields[3], 10, 64)
	if err != nil || bad != nil {
		return "", 0, "", 0
	}
	return fields[0], track, fields[2], number
}

// trackSpan returns the start and duration of one track of s on the manifest's timeline. offset is manifest time minus
// media time. All three are in the track's ticks, and the duration is 0 if the track has no samples.
func trackSpan(s *hls.Segment, track int) (at, duration, offset int64) {
	offset = ticksAt(s.Zero, s.Head.Tracks()[track].Rate)
	at, duration = s.Tracks()[track].Span()
	return at + offset, duration, offset
}

// ticksAt returns the manifest time of t.
func ticksAt(t time.Time, rate int) int64 { return codec.Ticks(time.Duration(t.UnixNano()), rate) }
