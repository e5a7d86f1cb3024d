// Package reel has stored films as packets of RTP.
//
//	film ──► Piece: the packets of a segment, made once for all who play it ──► Run: gives them when they are due
//
// Whoever plays a reel has only a place in it, and numbers of their own. Time stamps run with a clock, whatever is played (Stamp): so they
// go on when somebody goes elsewhere in a film. For channels that is the wall clock, so that those of all edges belong together.
//
// Recordings that come as packets are reels, too (Recorded): whoever has the packets binds them into pieces.
//
// The package knows no viewers and keeps no pieces: who opens a reel says where they come from. A Run has one goroutine, which
// reads ahead. Codecs that RTP does not have here are left out: FLAC and E-AC-3.
package playout

import (
	"context"
	"errors"
	"fmt"
	"sort"
	"strings"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy/sdp"
	"weir/splitter/internal/vod/asset"
)

// A Reel is a film that goes out as RTP. Any goroutine may use it.
type Program struct {
	Session *sdp.Session  // the tracks, as those of a live stream
	Lasts   time.Duration // from the first picture on, as all places that are asked for
	Room    *Budget       // for what is played of it and of others
	Log     *zap.Logger   // for recovered panics; may be nil

	timeline timeline
	asset    *asset.Asset // nil of a recording
	tracks   []*track     // by those of the film; nil: left out
	loader   SegmentLoader
	loadTime atomic.Int64    // ns: how long a piece takes to come, with a little memory for worse times
	source   RecordingSource // of a recording
	canStall bool            // see Recorded
}

// parts is how a film is cut into segments.
type timeline interface {
	count() int
	segment(n int) asset.Segment
}

type assetTimeline []asset.Segment

func (s assetTimeline) count() int                  { return len(s) }
func (s assetTimeline) segment(n int) asset.Segment { return s[n] }

// Pieces returns the packets of a segment, which Pack has made. Many may want the same at once.
type SegmentLoader func(ctx context.Context, segment int) (*Segment, error)

// piece returns the packets of a segment, and notes how long that takes.
func (p *Program) loadSegment(ctx context.Context, segment int) (*Segment, error) {
	start := time.Now()
	seg, err := p.loader(ctx, segment)
	p.loadTime.Store(max(int64(time.Since(start)), p.loadTime.Load()*7/8))
	return seg, err
}

// A track is one that goes out.
type track struct {
	asset.Track
	*payloadFormat
	number int // in the description
}

// ErrSilent says that no track of a film can go out.
var ErrNoTracks = errors.New("no track of the film is of a codec that RTP has")

// New makes a reel. Its name is for players.
func New(f *asset.Asset, name string, loader SegmentLoader) (*Program, error) {
	r := &Program{Lasts: f.Duration(), timeline: assetTimeline(f.Segments), asset: f, loader: loader}
	limit, _ := f.Bitrates()
	var b strings.Builder
	fmt.Fprintf(&b, "v=0\r\ns=%s\r\nb=AS:%d\r\n", strings.Map(printable, name), limit/1000+1)
	number := 0
	for _, t := range f.Tracks() {
		p := formatOf(&t)
		if p == nil {
			r.tracks = append(r.tracks, nil)
			continue
		}
		r.tracks = append(r.tracks, &track{t, p, number})
		fmt.Fprintf(&b, "m=%s 0 RTP/AVP %d\r\na=rtpmap:%d %s\r\n", p.mediaType, p.payloadType, p.payloadType, p.rtpmap)
		if p.fmtp != "" {
			fmt.Fprintf(&b, "a=fmtp:%d %s\r\n", p.payloadType, p.fmtp)
		}
		number++
	}
	if number == 0 {
		return nil, ErrNoTracks
	}
	var err error
	r.Session, err = sdp.Parse([]byte(b.String()))
	return r, err
}

func printable(r rune) rune {
	if r < ' ' {
		return ' '
	}
	return r
}

// Description is for viewers who may go to any place.
func (p *Program) Description() []byte {
	return []byte(strings.Replace(string(p.Session.ForViewers()), "a=range:npt=now-", fmt.Sprintf("a=range:npt=0-%.3f", p.Lasts.Seconds()), 1))
}

// first is when the first picture is shown, in the time of the film.
func (p *Program) firstPTS() time.Duration { return p.timeline.segment(0).Begins }

// A Spot is between two packets. The zero Spot is the beginning.
type Position struct{ segment, packet int }

// mostBack is in how many segments before a place a key frame is looked for. They have none if it is rarer than 20 s.
const maxSeekBack = 3

// Seek finds the last place from where a player can begin up to a time, and when what is there is shown. If no key frame is near, it
// is the beginning of a segment. A place before the beginning, of a film that begins soon, is the beginning.
func (p *Program) Seek(ctx context.Context, to time.Duration) (Position, time.Duration, error) {
	to = min(max(0, to), p.Lasts)
	if p.source != nil {
		return p.source.Seek(ctx, to)
	}
	at, last := p.segmentAt(to)
	for n := last; n >= max(0, last-maxSeekBack); n-- {
		seg, err := p.loadSegment(ctx, n)
		if err != nil {
			return Position{}, 0, err
		}
		if b, ok := seg.keyframeAt(at); ok {
			return Position{n, b.packet}, max(0, b.pts-p.firstPTS()), nil
		}
	}
	return Position{last, 0}, p.timeline.segment(last).Begins - p.firstPTS(), nil
}

// Find finds what is due at a time, for players who know what was before.
func (p *Program) Find(ctx context.Context, to time.Duration) (Position, error) {
	at, n := p.segmentAt(to)
	seg, err := p.loadSegment(ctx, n)
	if err != nil {
		return Position{}, err
	}
	i := 0
	for x := seg.cursorAt(0); x.chunk != nil && x.due() < at; x.skip() {
		i++
	}
	return Position{n, i}, nil
}

// Load reads what is at a spot. Run does so by itself: this tells whether it can.
func (p *Program) Load(ctx context.Context, at Position) error {
	_, err := p.loadSegment(ctx, at.segment)
	return err
}

// segment is the one that has a place, which at is in the time of the film.
func (p *Program) segmentAt(to time.Duration) (at time.Duration, n int) {
	at = min(to, p.Lasts) + p.firstPTS()
	return at, sort.Search(p.timeline.count()-1, func(i int) bool { return p.timeline.segment(i+1).Begins > at })
}
