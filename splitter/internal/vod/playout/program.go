// Package playout sends VOD assets as paced RTP.
//
//	asset ──► Segment: packetized once for all viewers ──► Run: delivers each packet at its send time
//
// A viewer has only a [Position] and its own sequence numbers. The RTP timestamps that viewers get follow a clock
// ([TimestampAt]), so they continue across seeks. Channels use the wall clock, which makes them consistent between
// edges.
//
// A recording that arrives as RTP is played the same way; see [NewRecording].
//
// The package caches nothing: the caller supplies a [SegmentLoader]. Each Run has one extra goroutine, which
// prefetches. FLAC is omitted. So is E-AC-3 beside video: ffmpeg lacks its payload format, and would fail to convert or
// record the video too.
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

	"weir/proxy/format/sdp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/vod/asset/index"
)

// An RTPAsset is a VOD asset that can be played as RTP. It is safe for concurrent use.
type RTPAsset struct {
	Session *sdp.Session  // the SDP, without a range, as for a live stream
	Lasts   time.Duration // the duration; it and all offsets count from the first PTS
	Room    *MemoryBudget // shared with other programs; may be nil
	Log     *zap.Logger   // for recovered panics; may be nil

	asset    *index.Asset // nil for a recording
	tracks   []*track     // by the asset's track index; nil if omitted
	loader   SegmentLoader
	loadTime atomic.Int64    // decaying maximum of a segment's load time, in ns
	source   RecordingSource // nil for a file
	canStall bool            // see NewRecording
}

// segmentCount returns the number of segments.
func (p *RTPAsset) segmentCount() int {
	if p.asset == nil {
		return RecordingSegmentCount(p.Lasts)
	}
	return len(p.asset.Segments)
}

// segment returns the times of segment n. Those of a recording all have RecordingSegmentDuration, except the last.
func (p *RTPAsset) segment(n int) index.Segment {
	if p.asset != nil {
		return p.asset.Segments[n]
	}
	begins := time.Duration(n) * RecordingSegmentDuration
	return index.Segment{Begins: begins, Lasts: min(RecordingSegmentDuration, p.Lasts-begins)}
}

// A SegmentLoader returns a segment made by RTPAsset.Packetize, usually from a cache. It is called concurrently.
type SegmentLoader func(ctx context.Context, segment int) (*Segment, error)

// loadSegment loads a segment, and updates p.loadTime, the estimate of how long loading a segment takes.
func (p *RTPAsset) loadSegment(ctx context.Context, segment int) (*Segment, error) {
	start := time.Now()
	seg, err := p.loader(ctx, segment)
	p.loadTime.Store(max(int64(time.Since(start)), p.loadTime.Load()*7/8))
	return seg, err
}

// A track is an asset's track that is sent over RTP.
type track struct {
	*payloadFormat
	timescale int
	sets      [][]byte // H.264 or H.265 parameter sets
	number    int      // index in the SDP
}

// ErrNoTracks is returned for an asset with no track that can be sent over RTP.
var ErrNoTracks = errors.New("no track has a codec that is supported over RTSP")

// New prepares an asset for playing as RTP. The name becomes the SDP session name.
func New(a *index.Asset, name string, loader SegmentLoader) (*RTPAsset, error) {
	p := &RTPAsset{Lasts: a.Duration(), asset: a, loader: loader}
	peak, _ := a.Bitrates()
	var b strings.Builder
	fmt.Fprintf(&b, "v=0\r\ns=%s\r\nb=AS:%d\r\n", strings.Map(printable, name), peak/1000+1)
	number := 0
	for i, t := range a.Head.Configs() {
		config := a.DecoderConfig(i)
		format := formatOf(t.Codec, config)
		if format == nil || t.Codec == media.EAC3 && number > 0 {
			p.tracks = append(p.tracks, nil)
			continue
		}
		p.tracks = append(p.tracks, &track{format, t.ClockRate, config.Sets, number})
		b.WriteString(format.rtp.Section(format.payloadType))
		number++
	}
	if number == 0 {
		return nil, ErrNoTracks
	}
	var err error
	p.Session, err = sdp.Parse([]byte(b.String()))
	return p, err
}

// Warnings names the tracks of the asset that are omitted.
func (p *RTPAsset) Warnings() (all []string) {
	for i, t := range p.tracks {
		if t == nil {
			all = append(all, "the "+codec.Name(p.asset.Head.Configs()[i].CodecString)+" audio is not supported in RTSP")
		}
	}
	return all
}

func printable(r rune) rune {
	if r < ' ' {
		return ' '
	}
	return r
}

// Description returns the SDP for on-demand viewers, which includes the seekable range.
func (p *RTPAsset) Description() []byte {
	return []byte(strings.Replace(string(p.Session.ForViewers()), "a=range:npt=now-",
		fmt.Sprintf("a=range:npt=0-%.3f", p.Lasts.Seconds()), 1))
}

// firstPTS returns the start of the first segment on the asset's timeline.
func (p *RTPAsset) firstPTS() time.Duration { return p.segment(0).Begins }

// A Position identifies the next packet to send. The zero value is the start of the asset.
type Position struct{ segment, packet int }

// maxSeekBack is the number of earlier segments that Seek searches for a keyframe. Segments lack one if the GOP is
// longer than 20 s.
const maxSeekBack = 3

// Seek finds the last keyframe at or before the playback offset to, and returns its position and its offset. If no
// keyframe is near, it returns the start of the segment that contains to. A negative offset, which a channel passes for
// an asset that is about to start, counts as 0.
func (p *RTPAsset) Seek(ctx context.Context, to time.Duration) (Position, time.Duration, error) {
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
	return Position{last, 0}, p.segment(last).Begins - p.firstPTS(), nil
}

// Find returns the position of the first packet due at or after a playback offset. That packet need not start a
// keyframe, so Find suits only a player that resumes where it stopped.
func (p *RTPAsset) Find(ctx context.Context, to time.Duration) (Position, error) {
	at, n := p.segmentAt(to)
	seg, err := p.loadSegment(ctx, n)
	if err != nil {
		return Position{}, err
	}
	i := 0
	for x := seg.cursorAt(0); x.packetChunk != nil && x.due() < at; x.skip() {
		i++
	}
	return Position{n, i}, nil
}

// Load loads the segment at a position, to check that Run can continue there.
func (p *RTPAsset) Load(ctx context.Context, at Position) error {
	_, err := p.loadSegment(ctx, at.segment)
	return err
}

// segmentAt converts an offset to the asset's timeline, and returns the segment that contains it.
func (p *RTPAsset) segmentAt(to time.Duration) (at time.Duration, n int) {
	at = min(to, p.Lasts) + p.firstPTS()
	return at, sort.Search(p.segmentCount()-1, func(i int) bool { return p.segment(i+1).Begins > at })
}
