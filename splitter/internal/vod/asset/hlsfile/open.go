// Package hlsfile indexes HLS playlists that have EXT-X-ENDLIST. Packages mp4file and tsfile read their segments.
package hlsfile

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"weir/proxy/format/playlist"
	"weir/proxy/format/rtp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/vod/asset/index"
	"weir/splitter/internal/vod/asset/mp4file"
)

// opener holds the state of opening one variant of an HLS playlist.
type opener struct {
	ctx       context.Context
	root      index.File
	source    *index.Source // of root
	asset     *index.Builder
	reader    reader
	texts     []byte // all playlists, for the version hash
	bandwidth int64  // peak bits per second; 0 if undeclared

	endDTS, endPTS time.Duration // the latest of all tracks
}

// maxVariants is the number of variants of a multivariant playlist that are served.
const maxVariants = 16

// Open opens a media playlist, or variant n of a multivariant playlist.
func Open(a *index.Builder, s *index.Source, n int) error {
	text, err := readAll(s)
	if err != nil {
		return err
	}
	o := &opener{ctx: s.Ctx, root: s.File, source: s, asset: a, texts: slices.Clip(text)}
	h, err := parsePlaylist(text)
	if err != nil {
		return err
	}
	if !h.Multivariant {
		if n > 0 {
			return index.ErrNotFound
		}
		return o.open("", h, "")
	}
	variants := playableVariants(h)
	switch a.Variants = len(variants); {
	case a.Variants == 0:
		return index.Malformed("the playlist has no variants")
	case n >= a.Variants:
		return index.ErrNotFound
	}
	v := variants[n]
	o.bandwidth = min(max(0, v.Bandwidth), index.MaxBitrate)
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
func readAll(s *index.Source) ([]byte, error) {
	have, size := int64(len(s.Data)), s.Size()
	switch {
	case size > playlist.MaxSize:
		return nil, index.Malformed("the playlist is too large: %d bytes", size)
	case have >= size:
		return s.Data, nil
	}
	rest, err := s.File.Range(s.Ctx, have, size)
	return append(slices.Clip(s.Data), rest...), err
}

// ReferencedURIs returns the URIs in an HLS playlist, sorted. It returns none for any other file.
func ReferencedURIs(ctx context.Context, f index.File) (all []string, err error) {
	s := index.Source{Ctx: ctx, File: f}
	if head, err := s.Peek(0, int64(playlist.HeadSize)); err != nil || !playlist.IsHLS(head) {
		return nil, err
	}
	text, err := readAll(&s)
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
func (o *opener) readPlaylist(uri string) (*playlist.HLS, error) {
	f, err := resolve(o.root, uri)
	if err != nil {
		return nil, err
	}
	text, err := f.Range(o.ctx, 0, index.WholeFile)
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
		return nil, index.Malformed("cannot parse the playlist: %v", err)
	}
	return h, nil
}

// open opens a media playlist and, if it has no audio, the audio rendition at audioURI.
func (o *opener) open(uri string, h *playlist.HLS, audioURI string) error {
	first, err := o.openMediaPlaylist(&o.reader.video, uri, h)
	if err != nil {
		return err
	}
	video := o.reader.video
	o.asset.Tracks = slices.Clone(video.tracks)
	var audio []index.SampleRun
	if i := slices.IndexFunc(video.tracks, index.Track.IsAudio); i > 0 && o.isAudioLagging(first, i) {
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
	addSplices(o.asset, h)
	video.head = nil
	hasSEI := func(s index.Sample) bool { return index.HasCaptionSEI(s.Data) }
	o.source.HasCaptionSEI = slices.ContainsFunc(first[0].Samples, hasSEI)
	return nil
}

// openMediaPlaylist opens a media playlist, stores it in *m, and returns the samples of its first segment.
func (o *opener) openMediaPlaylist(
	m **mediaPlaylist, uri string, h *playlist.HLS,
) (first []index.SampleRun, err error) {
	if *m, err = newMediaPlaylist(uri, h); err != nil {
		return nil, withFileName(uri, err)
	}
	if first, err = (*m).open(o.ctx, o.root); err != nil {
		return nil, err
	}
	_, isMP4 := (*m).demuxers[0].(*mp4file.FragmentReader)
	isInit := isMP4 && index.DataSize(first) == 0 && (*m).inits == nil
	if isInit && len(h.Segments) > 1 { // the init segment is listed as a media segment
		h.Inits, h.Segments = []playlist.Range{h.Segments[0].Range}, h.Segments[1:]
		for i := range h.Segments {
			h.Segments[i].Init = 0
		}
		return o.openMediaPlaylist(m, uri, h)
	}
	if len(first[0].Samples) == 0 {
		return nil, index.Malformed("the first segment, %s, has no samples", DisplayName(h.Segments[0].URI))
	}
	return first, nil
}

// isAudioLagging reports whether a segment's audio ends so long before its video that the rest must be in the next
// segment. Over RTSP, that audio would be sent too late.
func (o *opener) isAudioLagging(first []index.SampleRun, audio int) bool {
	tracks := o.reader.video.tracks
	end := rtp.Duration(first[audio].EndDTS(), tracks[audio].ClockRate)
	excess := rtp.Duration(first[0].EndDTS(), tracks[0].ClockRate) - end
	return len(o.reader.video.segments) > 1 && excess > index.AudioTolerance/2
}

// openAudio opens an audio rendition, and returns the samples of its first segment.
func (o *opener) openAudio(uri string) ([]index.SampleRun, error) {
	h, err := o.readPlaylist(uri)
	if err != nil {
		return nil, err
	}
	first, err := o.openMediaPlaylist(&o.reader.audio, uri, h)
	if err != nil {
		return nil, err
	}
	o.reader.audio.head = nil
	i := slices.IndexFunc(o.reader.audio.tracks, index.Track.IsAudio)
	if i < 0 {
		return nil, index.Malformed("%s has no audio track with a supported codec", DisplayName(uri))
	}
	o.reader.audioIndex, o.reader.audioTrack = i, len(o.asset.Tracks)
	o.asset.Tracks = append(slices.Clip(o.asset.Tracks), o.reader.audio.tracks[i])
	return first, nil
}

// alignStart makes the earliest DTS of all tracks the asset's time 0.
func (o *opener) alignStart(first, audio []index.SampleRun) {
	x := &o.reader
	pts := index.FirstPTS(x.video.tracks, first)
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
func (o *opener) alignEnd(m *mediaPlaylist, first []index.SampleRun) error {
	last, base, err := o.readLast(m, first)
	if err != nil {
		return err
	}
	n := len(m.segments) - 1
	epochStart := m.epochs[len(m.epochs)-1]
	off := index.FirstPTS(m.tracks, last) - base - m.segments[n].start
	elapsed := m.segments[n].start - m.segments[epochStart].start
	switch {
	case n == epochStart:
	case off < -elapsed*3/4 && elapsed > index.AudioTolerance, off.Abs() > index.MaxGapSeconds*time.Second+m.end/10:
		m.isUntimed = true
		index.PresentAt(m.tracks, last, base+m.segments[n].start)
	case epochStart == 0:
		m.stretch(off)
	}
	for i, x := range last {
		if rate := m.tracks[i].ClockRate; len(x.Samples) > 0 {
			o.endDTS = max(o.endDTS, rtp.Duration(x.EndDTS(), rate)-base)
			o.endPTS = max(o.endPTS, rtp.Duration(x.EndPTS(), rate)-base)
		}
	}
	return nil
}

// readLast returns the samples of the last segment of m, and its epochBase. It first removes a short last segment
// without frames, which a recorder leaves if it is stopped just after a cut.
func (o *opener) readLast(
	m *mediaPlaylist, first []index.SampleRun,
) (last []index.SampleRun, base time.Duration, err error) {
	for isRetry := false; len(m.segments) > 1; isRetry = true {
		n := len(m.segments) - 1
		x := m.segments[n]
		if base, err = o.reader.epochBase(o.ctx, o.root, x.epoch); err == nil {
			last, err = m.read(o.ctx, o.root, n, base+x.start)
		}
		isEmpty := errors.As(err, new(index.FormatError)) || err == nil && index.DataSize(last) == 0
		if !isEmpty || isRetry || m.end-x.start >= time.Second {
			return last, base, err
		}
		m.segments, m.end, m.epochs = m.segments[:n], x.start, m.epochs[:m.segments[n-1].epoch+1]
	}
	return first, o.reader.startDTS, nil
}

// finish fills in the exported fields of the asset.
func (o *opener) finish(h *playlist.HLS, first, audio []index.SampleRun) {
	f, refs := o.asset, o.reader.video.segments
	o.reader.video.end = max(o.endPTS, refs[len(refs)-1].start) // EXTINF durations may be rounded up
	f.SetInitSegment()
	if audio != nil {
		f.Tracks[len(f.Tracks)-1].Bitrate = audio[o.reader.audioIndex].Bitrate(f.Tracks[len(f.Tracks)-1].ClockRate)
	} else if len(first) > 1 {
		f.Tracks[1].Bitrate = first[1].Bitrate(f.Tracks[1].ClockRate)
	}
	for i, x := range refs {
		f.Segments = append(f.Segments, index.Segment{Begins: x.start, Lasts: o.reader.video.segmentEnd(i) - x.start})
	}
	if o.bandwidth == 0 {
		o.bandwidth = index.Bitrate(index.DataSize(first)+index.DataSize(audio), f.Segments[0].Lasts)
	}
	for i := range f.Segments {
		f.Segments[i].Size = int64(float64(o.bandwidth) / 8 * f.Segments[i].Lasts.Seconds())
	}
	f.Loop = max(f.Duration(), o.endDTS+time.Millisecond) // covers rounding
	if video := &first[0]; f.Tracks[0].Kind == media.Video {
		f.Rate = video.FrameRate(f.Tracks[0].ClockRate)
	}
	f.Version, f.Keyed = index.VersionHash(index.DataSize(first), o.texts), h.Independent
	if o.reader.video.isUntimed || o.reader.audio != nil && o.reader.audio.isUntimed {
		f.ReviseVersion()
	}
	f.Reader, f.Weight = &o.reader, int64(len(o.texts)+len(refs)*(80+48)+len(f.Head.Bytes))
}
