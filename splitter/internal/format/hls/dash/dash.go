// Package dash presents the segments of a live HLS muxer as MPEG-DASH (ISO/IEC 23009-1), with an AdaptationSet per
// track.
//
// It stores no media and does no work until a request arrives. A segment is then split by track, once for all viewers.
// The package knows nothing of HTTP.
//
// The manifest's timeline is this machine's Unix time, whichever muxer made a segment. Players therefore continue
// across a change of muxer, and see a source outage as a gap in the media. New parameter sets or tracks start a new
// Period.
package dash

import (
	"context"
	"errors"
	"strconv"
	"strings"

	"weir/splitter/internal/format/hls"
)

// Prefix starts the name of every file in a manifest.
const Prefix = hls.Prefix + "dash_"

// A Muxer produces the live DASH of one flow. It is safe for concurrent use.
type Muxer struct {
	source *hls.Muxer
	query  string
	id     string // see hls.Muxer.ID
	mpd    presentation
}

// New returns a muxer for the segments of from. query, without a question mark, is appended to every URL in the
// manifest.
func New(from *hls.Muxer, query string) *Muxer {
	return &Muxer{source: from, query: query, id: from.ID()}
}

// Manifest returns the current MPD. It waits until there is a complete segment.
func (mux *Muxer) Manifest(ctx context.Context) (*hls.Response, error) {
	return mux.mpd.manifest(ctx, []*hls.Muxer{mux.source}, mux.query)
}

// FinalManifest returns the MPD that ends the stream of a sealed muxer.
func (mux *Muxer) FinalManifest(ctx context.Context) (*hls.Response, error) {
	return mux.mpd.finalManifest(ctx, []*hls.Muxer{mux.source}, mux.query)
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
	id, file := parseFileName(name)
	if id != mux.id {
		return nil, hls.ErrNotFound
	}
	return mux.get(ctx, all, file)
}

// get is Get for a name, whichever muxer has listed it.
func (mux *Muxer) get(ctx context.Context, all []hls.Segment, name fileName) (*hls.Response, error) {
	for i := range all {
		if a, err := mux.file(ctx, all, i, name); a != nil || err != nil {
			return a, err
		}
	}
	if last := &all[len(all)-1]; name.kind == "seg" && isSegmentEnd(last, name.track, name.number) {
		if err := mux.source.WaitSegment(ctx, last.Number); err != nil {
			return nil, err
		}
		return nil, ErrRetry
	}
	return nil, hls.ErrNotFound
}

// file returns one track of all[i] as its init segment or media segment, or nil if that has another name. A media
// segment is also found by the start of its media, which older releases list.
func (mux *Muxer) file(ctx context.Context, all []hls.Segment, i int, name fileName) (*hls.Response, error) {
	s := &all[i]
	switch t, ok := trackOf(s, name.track); {
	case !ok:
	case name.kind == "init" && name.number == int64(s.Inits):
		return &hls.Response{Type: "video/mp4", Pieces: [][]byte{t.init()}, Keeps: mux.source.FileTTL()}, nil
	case name.kind == "seg":
		at, duration := t.span()
		if duration == 0 || at < name.number {
			break
		}
		if name.number == at {
			return mux.segmentFile(ctx, t)
		}
		if listed, _ := mux.listedSpan(all, s, name.track); name.number == listed {
			t.lead = t.leadOver(&all[i-1], at-listed)
			return mux.segmentFile(ctx, t)
		}
	}
	return nil, nil
}

func (mux *Muxer) segmentFile(ctx context.Context, t track) (*hls.Response, error) {
	pieces, err := mux.content(ctx, t)
	if err != nil {
		return nil, err
	}
	a := &hls.Response{Type: "video/mp4", Pieces: pieces, Keeps: mux.source.FileTTL()}
	if t.further != nil && t.further.IsDerived {
		a.Keeps = mux.source.FileTTL(*t.samples())
	}
	return a, nil
}

// isSegmentEnd reports whether a track of s ends at the given manifest time.
func isSegmentEnd(s *hls.Segment, name trackName, time int64) bool {
	at, duration := spanOf(s, name)
	return duration > 0 && at+duration == time
}

// filePrefix returns the start of the file names of a track's init or media segments, without the number that follows.
func (mux *Muxer) filePrefix(track trackName, kind string) string {
	return Prefix + mux.id + "_" + string(track) + "_" + kind + "_"
}

// fileSuffix returns what follows the number in a file name. In a ladder it names the rendition, for Ladder.Substitute.
// That stands after a dot, where releases that do not know it ignore it.
func (mux *Muxer) fileSuffix(extension string) string {
	if name := mux.source.Name(); name != "" {
		return "." + name + extension
	}
	return extension
}

// A fileName identifies a file of a muxer.
type fileName struct {
	track  trackName
	kind   string // "init" or "seg"
	number int64  // the init segment's number, or the media segment's time
}

// parseFileName splits the name of a muxer's file. id is "" for any other name.
func parseFileName(name string) (id string, _ fileName) {
	rest, hasPrefix := strings.CutPrefix(name, Prefix)
	rest, _, _ = strings.Cut(rest, ".")
	fields := strings.Split(rest, "_")
	if !hasPrefix || len(fields) != 4 {
		return "", fileName{}
	}
	number, err := strconv.ParseInt(fields[3], 10, 64)
	if err != nil {
		return "", fileName{}
	}
	return fields[0], fileName{trackName(fields[1]), fields[2], number}
}
