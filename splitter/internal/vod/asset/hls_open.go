package asset

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"weir/proxy/playlist"
	"weir/proxy/rtp"
	"weir/splitter/internal/format/media"
)

// hlsOpener holds the state of opening one variant of an HLS playlist.
type hlsOpener struct {
	ctx       context.Context
	root      File
	scanner   *boxScanner // of root
	asset     *Asset
	reader    hlsSegmentReader
	texts     []byte // all playlists, for the version hash
	bandwidth int64  // peak bits per second; 0 if undeclared

	endDTS, endPTS time.Duration // the latest of all tracks
}

// maxVariants is the number of variants of a multivariant playlist that are served.
const maxVariants = 16

// openHLS opens a media playlist, or variant n of a multivariant playlist.
func (a *Asset) openHLS(s *boxScanner, n int) error {
	text, err := s.readAll()
	if err != nil {
		return err
	}
	o := &hlsOpener{ctx: s.ctx, root: s.file, scanner: s, asset: a, texts: slices.Clip(text)}
	h, err := parsePlaylist(text)
	if err != nil {
		return err
	}
	if !h.Multivariant {
		if n > 0 {
			return ErrNotFound
		}
		return o.open("", h, "")
	}
	variants := playableVariants(h)
	switch a.Variants = len(variants); {
	case a.Variants == 0:
		return malformed("the playlist has no variants")
	case n >= a.Variants:
		return ErrNotFound
	}
	v := variants[n]
	o.bandwidth = min(max(0, v.Bandwidth), maxBitrate)
	one, err := o.readPlaylist(v.URI)
	if err != nil {
		return err
	}
	one.Independent = one.Independent || h.Independent
	if err := o.open(v.URI, one, h.AudioURI(&v)); err != nil {
		return err
	}
	a.Captions = declaredCaptions(h, &v)
	if n > 0 { // the renditions of the first variant serve all
		return nil
	}
	return o.addRenditions(h, &v)
}

// readAll returns the whole file, which must be small enough for a playlist.
func (s *boxScanner) readAll() ([]byte, error) {
	have, size := int64(len(s.data)), s.size()
	switch {
	case size > playlist.MaxSize:
		return nil, malformed("the playlist is too large: %d bytes", size)
	case have >= size:
		return s.data, nil
	}
	rest, err := s.file.Range(s.ctx, have, size)
	return append(slices.Clip(s.data), rest...), err
}

// ReferencedURIs returns the URIs in an HLS playlist, sorted. It returns none for any other file.
func ReferencedURIs(ctx context.Context, f File) (all []string, err error) {
	s := boxScanner{ctx: ctx, file: f}
	if head, err := s.peek(0, int64(playlist.HeadSize)); err != nil || !playlist.IsHLS(head) {
		return nil, err
	}
	text, err := s.readAll()
	if err != nil {
		return nil, err
	}
	h, err := parsePlaylist(text)
	if err != nil {
		return nil, err
	}
	for _, v := range h.Variants {
		all = append(all, v.URI)
	}
	for _, r := range h.Inits {
		all = append(all, r.URI)
	}
	for _, x := range h.Segments {
		all = append(all, x.URI)
	}
	slices.Sort(all)
	return slices.Compact(all), nil
}

// playableVariants returns the distinct variants of a multivariant playlist, with audio-only variants last.
func playableVariants(h *playlist.HLS) (all []playlist.Variant) {
	seen := map[string]bool{}
	for _, v := range h.Variants {
		if !v.IFrames && !v.Rendition && !seen[v.URI] {
			all, seen[v.URI] = append(all, v), true
		}
	}
	slices.SortStableFunc(all, func(a, b playlist.Variant) int {
		return audioOnlyRank(a.Codecs) - audioOnlyRank(b.Codecs)
	})
	return all[:min(len(all), maxVariants)]
}

// audioOnlyRank returns 1 if a CODECS attribute lists only audio codecs, and 0 otherwise.
func audioOnlyRank(codecs string) int {
	for sink := range strings.SplitSeq(codecs, ",") {
		name, _, _ := strings.Cut(strings.TrimSpace(sink), ".")
		if !slices.Contains([]string{"mp4a", "ac-3", "ec-3", "opus", "flac"}, strings.ToLower(name)) {
			return 0
		}
	}
	return 1
}

// readPlaylist fetches and parses a playlist that the multivariant playlist references.
func (o *hlsOpener) readPlaylist(uri string) (*playlist.HLS, error) {
	f, err := resolve(o.root, uri)
	if err != nil {
		return nil, err
	}
	text, err := f.Range(o.ctx, 0, WholeFile)
	if err != nil {
		return nil, err
	}
	o.texts = append(append(o.texts, uri...), text...)
	h, err := parsePlaylist(text)
	return h, withFileName(uri, err)
}

func parsePlaylist(text []byte) (*playlist.HLS, error) {
	h, err := playlist.ReadHLS(text)
	if err != nil {
		return nil, malformed("cannot parse the playlist: %v", err)
	}
	return h, nil
}

// open opens a media playlist and, if it has no audio, the audio rendition at audioURI.
func (o *hlsOpener) open(uri string, h *playlist.HLS, audioURI string) error {
	first, err := o.openMediaPlaylist(&o.reader.video, uri, h)
	if err != nil {
		return err
	}
	video := o.reader.video
	o.asset.tracks = slices.Clone(video.tracks)
	var audio []sampleRun
	if i := slices.IndexFunc(video.tracks, track.isAudio); i > 0 && o.isAudioLagging(first, i) {
		o.reader.audio, o.reader.audioIndex, o.reader.audioTrack = video, i, i
	} else if i < 0 && audioURI != "" {
		if audio, err = o.openAudio(audioURI); err != nil {
			return err
		}
	}
	o.alignStart(first, audio)
	if err := o.alignEnd(video, first); err != nil {
		return err
	}
	if audio != nil {
		if err := o.alignEnd(o.reader.audio, audio); err != nil {
			return err
		}
	}
	o.finish(h, first, audio)
	o.addMuxedAlternates()
	o.asset.addSplices(h)
	video.head = nil
	hasSEI := func(s sample) bool { return hasCaptionSEI(s.data) }
	o.scanner.hasCaptionSEI = slices.ContainsFunc(first[0].samples, hasSEI)
	return nil
}

// openMediaPlaylist opens a media playlist, stores it in *m, and returns the samples of its first segment.
func (o *hlsOpener) openMediaPlaylist(m **mediaPlaylist, uri string, h *playlist.HLS) (first []sampleRun, err error) {
	if *m, err = newMediaPlaylist(uri, h); err != nil {
		return nil, withFileName(uri, err)
	}
	if first, err = (*m).open(o.ctx, o.root); err != nil {
		return nil, err
	}
	if _, isMP4 := (*m).demuxers[0].(*fragmentReader); isMP4 && dataSize(first) == 0 && (*m).inits == nil &&
		len(h.Segments) > 1 { // the init segment is listed as a media segment
		h.Inits, h.Segments = []playlist.Range{h.Segments[0].Range}, h.Segments[1:]
		for i := range h.Segments {
			h.Segments[i].Init = 0
		}
		return o.openMediaPlaylist(m, uri, h)
	}
	if len(first[0].samples) == 0 {
		return nil, malformed("the first segment, %s, has no samples", DisplayName(h.Segments[0].URI))
	}
	return first, nil
}

func (t track) isAudio() bool { return t.Kind == media.Audio }

// isAudioLagging reports whether a segment's audio ends so long before its video that the rest must be in the next
// segment. Over RTSP, that audio would be sent too late.
func (o *hlsOpener) isAudioLagging(first []sampleRun, audio int) bool {
	tracks := o.reader.video.tracks
	end := rtp.Duration(first[audio].endDTS(), tracks[audio].ClockRate)
	excess := rtp.Duration(first[0].endDTS(), tracks[0].ClockRate) - end
	return len(o.reader.video.segments) > 1 && excess > audioTolerance/2
}

// openAudio opens an audio rendition, and returns the samples of its first segment.
func (o *hlsOpener) openAudio(uri string) ([]sampleRun, error) {
	h, err := o.readPlaylist(uri)
	if err != nil {
		return nil, err
	}
	first, err := o.openMediaPlaylist(&o.reader.audio, uri, h)
	if err != nil {
		return nil, err
	}
	o.reader.audio.head = nil
	i := slices.IndexFunc(o.reader.audio.tracks, track.isAudio)
	if i < 0 {
		return nil, malformed("%s has no audio track with a supported codec", DisplayName(uri))
	}
	o.reader.audioIndex, o.reader.audioTrack = i, len(o.asset.tracks)
	o.asset.tracks = append(slices.Clip(o.asset.tracks), o.reader.audio.tracks[i])
	return first, nil
}

// alignStart makes the earliest DTS of all tracks the asset's time 0.
func (o *hlsOpener) alignStart(first, audio []sampleRun) {
	x := &o.reader
	pts := firstPTS(x.video.tracks, first)
	x.startDTS = min(pts, x.video.firstDTS(first))
	if audio != nil {
		x.startDTS = min(x.startDTS, x.audio.firstDTS(audio))
		x.audio.shift(pts - x.startDTS)
	}
	x.video.shift(pts - x.startDTS)
}

// alignEnd corrects the segment start times of playlist m, using the actual timestamps in its last segment. first
// holds the samples of its first segment. Timestamps that rounding cannot explain make m untimed: they restart without
// EXT-X-DISCONTINUITY, or packed audio lacks its ID3 tags.
func (o *hlsOpener) alignEnd(m *mediaPlaylist, first []sampleRun) error {
	last, base, err := o.readLast(m, first)
	if err != nil {
		return err
	}
	n := len(m.segments) - 1
	epochStart := m.epochs[len(m.epochs)-1]
	off := firstPTS(m.tracks, last) - base - m.segments[n].start
	elapsed := m.segments[n].start - m.segments[epochStart].start
	switch {
	case n == epochStart:
	case off < -elapsed*3/4 && elapsed > audioTolerance, off.Abs() > maxGapSeconds*time.Second+m.end/10:
		m.isUntimed = true
		presentAt(m.tracks, last, base+m.segments[n].start)
	case epochStart == 0:
		m.stretch(off)
	}
	for i, x := range last {
		if rate := m.tracks[i].ClockRate; len(x.samples) > 0 {
			o.endDTS = max(o.endDTS, rtp.Duration(x.endDTS(), rate)-base)
			o.endPTS = max(o.endPTS, rtp.Duration(x.endPTS(), rate)-base)
		}
	}
	return nil
}

// readLast returns the samples of the last segment of m, and its epochBase. It first removes a short last segment
// without frames, which a recorder leaves if it is stopped just after a cut.
func (o *hlsOpener) readLast(m *mediaPlaylist, first []sampleRun) (last []sampleRun, base time.Duration, err error) {
	for isRetry := false; len(m.segments) > 1; isRetry = true {
		n := len(m.segments) - 1
		x := m.segments[n]
		if base, err = o.reader.epochBase(o.ctx, o.root, x.epoch); err == nil {
			last, err = m.read(o.ctx, o.root, n, base+x.start)
		}
		isEmpty := errors.As(err, new(FormatError)) || err == nil && dataSize(last) == 0
		if !isEmpty || isRetry || m.end-x.start >= time.Second {
			return last, base, err
		}
		m.segments, m.end, m.epochs = m.segments[:n], x.start, m.epochs[:m.segments[n-1].epoch+1]
	}
	return first, o.reader.startDTS, nil
}

// finish fills in the exported fields of the asset.
func (o *hlsOpener) finish(h *playlist.HLS, first, audio []sampleRun) {
	f, refs := o.asset, o.reader.video.segments
	o.reader.video.end = max(o.endPTS, refs[len(refs)-1].start) // EXTINF durations may be rounded up
	f.setInitSegment()
	if audio != nil {
		f.tracks[len(f.tracks)-1].bitrate = audio[o.reader.audioIndex].bitrate(f.tracks[len(f.tracks)-1].ClockRate)
	} else if len(first) > 1 {
		f.tracks[1].bitrate = first[1].bitrate(f.tracks[1].ClockRate)
	}
	for i, x := range refs {
		f.Segments = append(f.Segments, Segment{Begins: x.start, Lasts: o.reader.video.segmentEnd(i) - x.start})
	}
	if o.bandwidth == 0 {
		o.bandwidth = bitrate(dataSize(first)+dataSize(audio), f.Segments[0].Lasts)
	}
	for i := range f.Segments {
		f.Segments[i].Size = int64(float64(o.bandwidth) / 8 * f.Segments[i].Lasts.Seconds())
	}
	f.Loop = max(f.Duration(), o.endDTS+time.Millisecond) // covers rounding
	if video := &first[0]; f.tracks[0].Kind == media.Video {
		f.Rate = video.frameRate(f.tracks[0].ClockRate)
	}
	f.Version, f.Keyed = versionHash(dataSize(first), o.texts), h.Independent
	if o.reader.video.isUntimed || o.reader.audio != nil && o.reader.audio.isUntimed {
		f.reviseVersion()
	}
	f.reader, f.Weight = &o.reader, int64(len(o.texts)+len(refs)*(80+48)+len(f.Head.Bytes))
}
