package hlssource

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"slices"
	"time"

	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/proxy/format/sdp"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/input/fetch"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
)

// A tsSource relays the MPEG-TS segments of a live playlist without demuxing them, paced by their PCR.
type tsSource struct {
	*playlistFollower
	*tsrtp.Packetizer
	program *program
	first   *downloadedSegment
	cancel  context.CancelFunc
	missing string // see live.SourceFeatures

	offset time.Duration // see span
	endPTS time.Duration // of the current segment, with the offset
}

var (
	_ live.Source = (*tsSource)(nil)
)

// Format reads live HLS playlists.
var Format = fetch.StreamFormat{
	Matches: func(res *fetch.ProbedResponse) bool { return playlist.IsHLS(res.Head) },
	Open: func(ctx context.Context, res *fetch.ProbedResponse) (live.Source, error) {
		s, err := openPlaylist(res.Context, newPlaylistFollower(res.Client), res.Cancel, res.Response, res.Reader)
		if err != nil {
			return nil, fetch.PreferTimeout(ctx, err)
		}
		return s, nil
	},
}

// maxVariantTries is how many variants of a multivariant playlist are tried before the source fails to open.
const maxVariantTries = 4

// openPlaylist opens a live HLS playlist as a source. Of a multivariant playlist, it opens the best variant that works.
func openPlaylist(
	ctx context.Context, l *playlistFollower, end context.CancelFunc, res *http.Response, body io.Reader,
) (live.Source, error) {
	h, err := readPlaylist(res, body, nil)
	if err != nil {
		return nil, err
	}
	l.sourceURL = fetch.OriginalURL(res.Request)
	if l.client.Link.HasLimit {
		l.gate = &requestGate{}
	}
	if !h.Multivariant && len(h.Segments) > 0 {
		l.setPlaylist(h, res.Request.URL, time.Now())
		return openMedia(ctx, &loadedVariant{main: l}, end)
	}
	parent, variants := newMultivariant(h, res.Request.URL), rankVariants(h)
	var isUnplayable []bool // by rank
	for rank, v := range variants[:min(len(variants), maxVariantTries)] {
		if codecScore(v.Codecs) < min(codecScore(variants[0].Codecs), scoreVideoOnly) {
			break // a fault of the video must not turn the channel into radio
		}
		s, why := l.openVariant(ctx, parent, newVariantChoice(h, rank, isUnplayable), end)
		if why == nil || ctx.Err() != nil {
			return s, why
		}
		err, isUnplayable = cmp.Or(err, why), append(isUnplayable, proxy.Refused(why).Reason == proxy.OriginBad)
	}
	return nil, cmp.Or(err, errNoSegments)
}

// openVariant opens the current variant of a choice. The ladder is that of the best one, which may return.
func (l *playlistFollower) openVariant(
	ctx context.Context, parent *multivariant, choice variantChoice, end context.CancelFunc,
) (live.Source, error) {
	h, base, best, rank := parent.HLS, parent.base, choice.ranks[0], choice.ranks[choice.current]
	main, err := l.forChild(h, base, rankURI(rank))
	main.variants = choice
	main.shareSubstitute()
	if err == nil {
		err = main.load(ctx)
	}
	var audio *playlistFollower
	audioURI := func(h *playlist.HLS) string { return h.AudioURI(variantAt(h, rank)) }
	if err == nil && audioURI(h) != "" {
		audio, err = l.forChild(h, base, audioURI)
	}
	if err != nil {
		return nil, err
	}
	v := &loadedVariant{main: main, audio: audio, groups: renditionGroups{h, *variantAt(h, rank)}}
	v.bitRate = videoOf(variantAt(h, best)).BitRate
	if f := l.client.Feed; f == nil || !f.IsInput() { // an input would pull them without viewers
		v.lower = lowerVariants(rankVariants(h)[best:], cmp.Or(l.client.Link.MaxVariants, defaultVariants))
	}
	return openMedia(ctx, v, end)
}

// A loadedVariant is a variant whose media playlist has been loaded.
type loadedVariant struct {
	main    *playlistFollower
	audio   *playlistFollower // of the default audio rendition; nil if that is not separate
	groups  renditionGroups
	lower   []playlist.Variant // see lowerVariants
	bitRate int                // of the best variant
}

// openMedia downloads the first segment of a media playlist, whose container format determines the type of the source.
func openMedia(ctx context.Context, v *loadedVariant, end context.CancelFunc) (live.Source, error) {
	l := v.main
	first, err := l.firstSegment(ctx, l.startSequence())
	if err != nil {
		return nil, err
	}
	rest, isTS := tsrtp.Find(first.data)
	if !isTS && isPackedAudio(first) {
		return openAudioSource(v, first, end)
	}
	if isTS && (v.audio == nil || mpegts.HasAudio(rest)) {
		return newTSSource(ctx, v, first, end)
	}
	skew, err := openRenditionSource(ctx, v, first, end)
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case err == nil && (skew.missing == "" || !isTS):
		return skew, nil
	case !isTS:
		return nil, err
	}
	r, describeErr := newTSSource(ctx, v, first, end) // the transport stream may have tracks that cannot be demuxed
	if err == nil {
		r.missing = skew.missing
	} else {
		r.missing = missingAudio(err)
	}
	return r, describeErr
}

// newTSSource returns a source whose MPEG-TS track has the labels for mpegts.Demuxer.Declared.
func newTSSource(
	ctx context.Context, v *loadedVariant, first *downloadedSegment, end context.CancelFunc,
) (*tsSource, error) {
	p := newProgram(v.main)
	t := media.Track{Kind: media.Video, Codec: media.MPEGTS, ClockRate: tsrtp.ClockRate, Captions: v.groups.captions()}
	mainAudio, extraAudio := v.groups.audio(true)
	var muxed *bmff.Track
	if len(extraAudio)+len(v.lower) > 0 {
		if reader, err := newTSReader(first, media.Audio, 0, 0); err == nil {
			muxed = reader.track
		}
	}
	if muxed != nil && extraAudio != nil {
		labels := manifest.LabelsOf(&mainAudio)
		t.Language, t.Label, t.IsDefault = labels.Language, labels.Label, labels.IsDefault
		p.addExtras(v.main, extraAudio)
	} else if extraAudio != nil {
		p.leftOut = append(p.leftOut, "alternate audio renditions are left out, since the main audio is unusable")
	}
	p.addExtras(v.main, v.groups.subtitles())
	p.openAudio(ctx, first.date)()
	if len(v.lower) > 0 {
		t.BitRate = p.addVariants(v, muxed)
	}
	p.addMain(t)
	return &tsSource{
		playlistFollower: v.main, Packetizer: tsrtp.NewPacketizer(true), program: p, first: first, cancel: end,
	}, p.describe()
}

// Features implements live.Source.
func (r *tsSource) Features() live.SourceFeatures {
	return live.SourceFeatures{Resumable: r, Missing: r.Missing, LastProgress: r.LastProgress, TS: r}
}

// Description implements live.Source.
func (r *tsSource) Description() *sdp.Session { return r.program.desc }

// Missing is for live.SourceFeatures.
func (r *tsSource) Missing() string { return r.missing }

// Follow implements live.ResumableSource.
func (r *tsSource) Follow(before live.ResumableSource) {
	var previous *playlistFollower
	if b, ok := before.(*tsSource); ok {
		previous = b.playlistFollower
	}
	r.resume(r.first, previous)
}

// chunkSize is how many bytes of a segment are split into TS packets at once. It is limited because that step may copy
// its input.
const chunkSize = 100 * tsrtp.PacketsPerRTP * tsrtp.PacketSize

// Run implements live.Source.
func (r *tsSource) Run(ctx context.Context, to live.Sink) error {
	align, due := tsrtp.PacketAligner{}, tsrtp.Pacer{PID: tsrtp.UnknownPID, MaxWait: tsrtp.MaxGap}
	emit := func(ts []byte) {
		for len(ts) > 0 && ctx.Err() == nil && r.Err == nil {
			n := min(len(ts), tsrtp.PacketsPerRTP*tsrtp.PacketSize)
			due.Wait(ctx, ts[:n])
			r.Packetize(ts[:n], time.Now(), to)
			if len(r.program.extras) > 0 {
				r.advance(ts[:n])
			}
			ts = ts[n:]
		}
	}
	play := func(data []byte) {
		for b := range slices.Chunk(data, chunkSize) {
			align.Align(b, emit)
		}
	}
	defer r.program.start(ctx, to)()
	first := r.first
	r.first = nil
	next := first.next
	err := r.forEachSegment(ctx, first, func(s *downloadedSegment) error {
		if s != first && (s.discontinuity || s.next != next+1) {
			r.Discontinuity(to)
			due = tsrtp.Pacer{MaxWait: tsrtp.MaxGap}
		}
		r.ResetCounters() // some packagers begin each segment at 0
		due.PID, next = tsrtp.UnknownPID, s.next
		pts, cut, ok := firstPTS(s.data)
		if (pts + r.offset - r.endPTS).Abs() < maxOverlap {
			cut = 0
		}
		play(s.data[:cut]) // after a jump, a demuxer needs two frames before it can place the other tracks
		if ok {
			r.begin(s, pts)
		}
		play(s.data[cut:])
		r.Flush(time.Now(), to)
		return cmp.Or(ctx.Err(), r.Err)
	})
	return cmp.Or(ctx.Err(), err)
}

// begin calls program.begin, with an offset that keeps the timeline of the extras from going back.
func (r *tsSource) begin(s *downloadedSegment, pts time.Duration) {
	p := r.program
	if r.endPTS == 0 {
		p.startPTS, r.endPTS = pts, pts
	}
	r.offset += (r.endPTS - pts - r.offset).Round(ptsWrap)
	if step := pts + r.offset - r.endPTS; step < -maxOverlap || step > maxOverlap && s.discontinuity {
		r.offset -= step
	}
	r.endPTS = pts + r.offset + s.duration
	p.tsOffset.Store(int64(r.offset))
	p.dts.Store(int64(pts + r.offset))
	p.begin(s, pts, r.offset)
}

// advance moves the playhead to the highest PTS of audio or video among TS packets, within the current segment.
func (r *tsSource) advance(ts []byte) {
	for p := range slices.Chunk(ts, tsrtp.PacketSize) {
		ticks, streamID, hasPTS := parsePESStart(p)
		if !hasPTS || streamID < 0xc0 {
			continue // private streams, such as ID3, may be far ahead
		}
		pts := media.Time(ticks, tsrtp.ClockRate) + r.offset
		pts += (r.endPTS - pts).Round(ptsWrap)
		if pts > time.Duration(r.program.dts.Load()) && pts < r.endPTS+maxOverlap {
			r.program.dts.Store(int64(pts))
		}
	}
}

// firstPTS returns the PTS of the first video frame in a segment, or else of the first audio frame. The next frame of
// that PID has started within the first cut bytes.
func firstPTS(segment []byte) (pts time.Duration, cut int, ok bool) {
	pid, hasVideo := 0, false
	rest, _ := tsrtp.Find(segment)
	if len(rest) > tsrtp.PacketSize && rest[tsrtp.PacketSize] != tsrtp.SyncByte { // as in M2TS
		rest = tsrtp.Packets(rest)
	}
	for ; len(rest) >= tsrtp.PacketSize && (cut == 0 || !hasVideo); rest = rest[tsrtp.PacketSize:] {
		p := rest[:tsrtp.PacketSize]
		ticks, streamID, hasPTS := parsePESStart(p)
		switch isVideo := streamID&0xf0 == 0xe0; {
		case !hasPTS:
		case !ok, isVideo && !hasVideo:
			pts, cut, ok, pid, hasVideo = media.Time(ticks, tsrtp.ClockRate), 0, true, tsrtp.PID(p), isVideo
		case cut == 0 && tsrtp.PID(p) == pid:
			cut = len(segment) - len(rest) + tsrtp.PacketSize
		}
	}
	return pts, cut, ok
}

// parsePESStart reads the header of a PES packet that starts in a TS packet (ISO 13818-1 §2.4.3.6).
func parsePESStart(p []byte) (pts int64, streamID byte, hasPTS bool) {
	b := codec.TSPayload(p)
	if !codec.TSStartsUnit(p) || len(b) < 14 || string(b[:3]) != "\x00\x00\x01" {
		return 0, 0, false
	}
	return codec.PESTimestamp(b[9:]), b[3], b[7]&0x80 != 0
}

// Close implements live.Source.
func (r *tsSource) Close() { r.cancel() }

// Peek implements tsrtp.TSSource.
func (r *tsSource) Peek(_ context.Context, show func([]byte) bool) error {
	(&tsrtp.PacketAligner{}).Align(r.first.data, func(ts []byte) { show(ts) })
	return nil
}
