package hlssource

import (
	"cmp"
	"math"
	"slices"
	"time"

	"weir/proxy/format/sdp"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
)

// A tsReader reads MPEG-TS or packed audio segments.
type tsReader struct {
	kind  media.Kind
	track *bmff.Track
	index int // of track in the source's SDP
	// others are the further tracks, and numbers their places there, by their index in the transport stream.
	others  []media.Track
	numbers map[int]int

	demuxer *mpegts.Demuxer
	next    uint64 // the sequence number after the last segment
	number  int    // the track's index in the transport stream
	seq     uint16 // of the last RTP packet

	isFirst    bool          // the demuxer has delivered nothing yet
	wrapOffset time.Duration // a multiple of ptsWrap that is added to timestamps
	last       time.Duration // DTS of the last packet
	step       time.Duration // the last difference between two DTS

	emit func(*media.Frame) error
	err  error // why the rest of this segment is skipped
}

var _ mpegts.TrackSink = (*tsReader)(nil)

// newTSReader reads a segment until its track is known.
func newTSReader(s *downloadedSegment, kind media.Kind, number int, near time.Duration) (*tsReader, error) {
	d := &tsReader{kind: kind, index: number, last: near}
	if err := d.read(s, func(*media.Frame) error { return errStopReading }); d.track == nil {
		return nil, live.BadSourcef("the playlist's segments have %w for %s: %w", live.ErrNoSupportedTrack, kind,
			cmp.Or(err, errEmpty))
	}
	return d, nil
}

func (d *tsReader) tracks() []*bmff.Track  { return []*bmff.Track{d.track} }
func (d *tsReader) further() []media.Track { return d.others }

func (d *tsReader) read(s *downloadedSegment, emit func(*media.Frame) error) error {
	if d.demuxer == nil || s.discontinuity || s.next != d.next+1 {
		d.demuxer, d.isFirst = mpegts.NewDemuxer(d), true
		d.demuxer.Most, d.demuxer.Warn = maxPayload, s.feed.Warn
	}
	d.next, d.emit, d.err = s.next, emit, nil
	err := d.demux(s)
	if err = cmp.Or(d.err, err); err != nil {
		d.demuxer = nil // the demuxer stopped in the middle of the segment
	}
	return err
}

func (d *tsReader) demux(s *downloadedSegment) (err error) {
	if isPackedAudio(s) {
		return cmp.Or(d.demuxer.DemuxPackedAudio(s.data, int64((d.last+d.step)/time.Microsecond*9/100)),
			d.demuxer.Flush())
	}
	align := tsrtp.PacketAligner{}
	for b := range slices.Chunk(s.data, chunkSize) {
		align.Align(b, func(ts []byte) { err = cmp.Or(err, d.demuxer.Demux(ts)) })
		if cmp.Or(d.err, err) != nil {
			return err
		}
	}
	return d.demuxer.Flush()
}

// Begin implements mpegts.Sink.
func (d *tsReader) Begin(s *sdp.Session, _ []uint32) {
	selected := media.Select(media.Tracks(s.Media), d.kind, media.Any)
	if selected == nil {
		d.err = errTracksChanged
		return
	}
	t := bmff.NewTrack(*selected)
	if d.track == nil {
		d.track = t
	}
	d.number, d.err = t.ID, cmp.Or(d.err, sameTracks(d.tracks(), []*bmff.Track{t}))
	d.SetTracks(s, nil, 0)
}

// SetTracks implements mpegts.TrackSink. A further track keeps its place in others across discontinuities.
func (d *tsReader) SetTracks(s *sdp.Session, _ []uint32, _ time.Duration) {
	d.numbers = map[int]int{}
	var taken []int
	for _, t := range media.Tracks(s.Media) {
		if t.ID == d.number || t.Kind != media.Audio && !t.Codec.IsSparse() {
			continue
		}
		i := 0
		for i < len(d.others) && (!isSameTrack(&t, &d.others[i]) || slices.Contains(taken, i)) {
			i++
		}
		if i == maxTracks {
			continue
		}
		if i == len(d.others) {
			d.others = append(d.others, t)
		}
		d.numbers[t.ID], taken = i, append(taken, i)
	}
}

func isSameTrack(a, b *media.Track) bool {
	return a.CanFollow(b) && a.Language == b.Language && a.Role == b.Role
}

// maxPayload is the RTP payload size that fits common MTUs, in bytes.
const maxPayload = 1400

// ptsWrap is the period of the 33-bit PTS.
const ptsWrap = (1 << 33) * time.Second / tsrtp.ClockRate

// Packet implements mpegts.Sink.
func (d *tsReader) Packet(track int, pkt []byte) {
	other, isFurther := d.numbers[track]
	if d.err != nil || track != d.number && !isFurther {
		return
	}
	pts, dts := d.demuxer.Times()
	if d.isFirst && d.last != 0 {
		d.wrapOffset = time.Duration(math.Round(float64(d.last-dts)/float64(ptsWrap))) * ptsWrap
	}
	x := media.Frame{DTS: dts + d.wrapOffset, PTS: pts + d.wrapOffset, Data: pkt}
	if isFurther {
		x.Track = 1 + other
		d.err = d.emit(&x)
		return
	}
	if step := x.DTS - d.last; step > 0 && !d.isFirst {
		d.step = step
	}
	x.Duration = min(d.step, maxOverlap)
	d.isFirst, d.last = false, x.DTS
	d.err = d.emit(&x)
}

// write implements segmentDemuxer. The demuxer has already packetized the sample, so only the header is rewritten.
func (d *tsReader) write(x *media.Frame, to func(pkt []byte)) {
	if x.Track == 0 {
		d.seq++
	}
	rewriteHeader(x.Data, d.index, d.seq, d.track.Timestamp(x.PTS))
	to(x.Data)
}
