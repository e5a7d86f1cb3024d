package segmented

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"time"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/hls/hlsts"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/subtitle"
	"weir/splitter/internal/output/segmentaudio"
	"weir/splitter/internal/timeshift"
)

// A File is the parsed name of a file that a playlist or MPD refers to.
type File struct {
	selector
	name      string
	kind      string // the letters before the numbers
	extension string

	view  View          // of a playlist
	isTS  bool          // the playlist has MPEG-TS segments
	start time.Time     // of a segment
	skip  time.Duration // of a segment for HLS: how much of its start is left out
	ticks int64         // of a segment for DASH
}

// Values of File.kind.
const rangePlaylist, initSegment, hlsSegment, dashSegment = "p", "i", "s", "t"

var fileName = regexp.MustCompile("^" + Prefix +
	`([a-z0-9-]+)_([a-z0-9-]+)_(all|[pist])(\d{0,13})-?(\d{0,16})-?(\d{0,13})(\.m3u8|\.mp4|\.m4s|\.vtt|\.mp3)$`)

var errNoFile = &proxy.Refusal{Reason: proxy.NotFound, Detail: "no such file in the time-shift window"}

// ParseFile parses a name that starts with Prefix.
func ParseFile(name string) (*File, error) {
	name, isTS := hlsts.PlaylistSource(name, "")
	m := fileName.FindStringSubmatch(name)
	if m == nil || m[1] == timeshift.TransportRendition {
		return nil, errNoFile
	}
	var n [3]int64
	for i := range n {
		n[i], _ = strconv.ParseInt(m[4+i], 10, 64) // 0 if absent
	}
	f := &File{selector: selector{m[1], m[2]}, name: name, kind: m[3], extension: m[7], start: time.UnixMilli(n[0])}
	f.isTS = isTS
	switch isPlaylist := f.kind == "all" || f.kind == rangePlaylist; {
	case isPlaylist != (f.extension == ".m3u8"):
		return nil, errNoFile
	case f.kind == dashSegment && n[0] > 0:
		f.start, f.ticks = time.Unix(0, int64(rtp.Duration(n[1], int(n[0])))), n[1]
	case f.kind == hlsSegment:
		f.skip = time.Duration(min(n[1], maxKeyframeDistance.Milliseconds())) * time.Millisecond
	case f.kind == "all" && n[0] > 0:
		f.view.since = f.start
	case f.kind == rangePlaylist:
		f.view.Start, f.view.Began = f.start, time.UnixMilli(n[2])
		if n[1] > 0 {
			f.view.End = time.UnixMilli(n[1])
		}
	}
	return f, nil
}

// earlyRequestDelay slows down ffmpeg, which requests the DASH segment after the newest in a tight loop.
const earlyRequestDelay = 500 * time.Millisecond

// Media returns a segment or an init segment of a stream. Its bytes never change.
func Media(
	ctx context.Context, a *timeshift.Archive, c *segmentaudio.Converter, stream, name string,
) (*hls.Response, error) {
	f, err := ParseFile(name)
	if err != nil {
		return nil, err
	}
	w, err := a.Window(ctx, stream)
	if err != nil {
		return nil, err
	}
	if f.kind == initSegment {
		return f.findInit(ctx, w)
	}
	near, isDiscontinuity, err := f.findSegment(ctx, w)
	if errors.Is(err, errNoFile) && f.isDASHAtEndOf(w) {
		proxy.Sleep(ctx, earlyRequestDelay)
	}
	if err != nil {
		return nil, err
	}
	s := near[len(near)-1]
	var res *hls.Response
	if t := trackOf(s.Format, f.key); t != nil && t.IsDerived {
		res, err = f.convert(ctx, w, c, near)
	} else {
		res, err = f.encode(ctx, w, s)
	}
	if err != nil {
		return nil, err
	}
	if isDiscontinuity && f.kind == hlsSegment && res.Type == "video/mp4" {
		// VLC 3 restarts its demuxer at a discontinuity, but loads EXT-X-MAP only once, and quits without a moov box.
		res.Pieces = slices.Insert(res.Pieces, 0, f.init(s.Format))
	}
	res.Keeps = w.Length
	return res, nil
}

// withTrack adds the file's track to segments, if it is one that is not stored.
func (f *File) withTrack(
	ctx context.Context, w *timeshift.Window, segments []*timeshift.Segment,
) ([]*timeshift.Segment, error) {
	if f.isDerived() {
		return withDerived(segments, &segmentaudio.Offer{IsAACOnly: true}), nil
	}
	return f.withSilence(ctx, w, segments)
}

// findInit looks for the format of an init segment, from the newest to ever older ones.
func (f *File) findInit(ctx context.Context, w *timeshift.Window) (*hls.Response, error) {
	ranges := w.Ranges()
	for _, start := range []time.Time{ranges[len(ranges)-1].End.Add(-time.Minute), {}} {
		all, err := w.Segments(ctx, f.rendition, timeshift.Range{Start: start})
		if err != nil {
			return nil, err
		}
		if all, err = f.withTrack(ctx, w, firstOfEachFormat(all)); err != nil {
			return nil, err
		}
		for _, s := range all {
			if f.tracks(s.Format) != nil && f.initName(s.Format) == f.name {
				return &hls.Response{Type: "video/mp4", Pieces: [][]byte{f.init(s.Format)}, Keeps: w.Length}, nil
			}
		}
	}
	return nil, errNoFile
}

func firstOfEachFormat(all []*timeshift.Segment) []*timeshift.Segment {
	return slices.CompactFunc(slices.Clone(all), func(a, b *timeshift.Segment) bool { return a.Format == b.Format })
}

// maxTrackOffset is how far the samples of a track may lie from their segment.
const maxTrackOffset = 5 * time.Second

// findSegment returns some segments that end with that of the file, and whether it follows a discontinuity.
func (f *File) findSegment(ctx context.Context, w *timeshift.Window) ([]*timeshift.Segment, bool, error) {
	around := timeshift.Range{Start: f.start.Add(-maxTrackOffset), End: f.start.Add(maxTrackOffset)}
	near, err := w.Segments(ctx, f.rendition, around)
	if err == nil {
		near, err = f.withTrack(ctx, w, near)
	}
	i := slices.IndexFunc(near, f.isNameOf)
	if i < 0 {
		return nil, false, cmp.Or[error](err, errNoFile)
	}
	const firstRun = 1
	run := near[i].Format.Run
	startsRun := i == 0 || near[i-1].Format.Run != run
	return near[:i+1], startsRun && run > firstRun, nil
}

func (f *File) isDASHAtEndOf(w *timeshift.Window) bool {
	return f.kind == dashSegment && f.start.Sub(w.EndOf(f.rendition)).Abs() < maxTrackOffset
}

func (f *File) isNameOf(s *timeshift.Segment) bool {
	if f.kind == hlsSegment && s.Start.UnixMilli() != f.start.UnixMilli() {
		return false
	}
	return slices.ContainsFunc(f.tracks(s.Format), func(i int) bool {
		return s.Spans[i].Duration > 0 && (f.kind == hlsSegment || s.Spans[i].Start == f.ticks)
	})
}

// encode returns the selected tracks of a segment, in the container that the name asks for.
func (f *File) encode(ctx context.Context, w *timeshift.Window, s *timeshift.Segment) (*hls.Response, error) {
	content, err := w.Read(ctx, s)
	if err != nil {
		return nil, err
	}
	some := f.tracks(s.Format)
	t, res := &s.Format.Tracks[some[0]], &hls.Response{Type: "video/mp4"}
	switch {
	case t.Init == nil:
		return f.encodeCues(s, content[some[0]])
	case isPacked(t) && f.extension == ".mp3":
		tag := codec.TimestampTag(codec.Ticks(rtp.Duration(s.Spans[some[0]].Start, timescale(t)), 90000))
		res.Type, res.Pieces = "audio/mpeg", [][]byte{t.Init.SplitTracks(content[some[0]])[0].Append(tag)}
		return res, nil
	case len(some) > 1:
		res.Pieces = mp4.JoinFragments(s.Number, f.fragment(s, content, some[0]), f.fragment(s, content, some[1]))
	default:
		res.Pieces = [][]byte{f.fragment(s, content, some[0])}
	}
	if hasTags(s.Format, t.Key) {
		res.Pieces = slices.Insert(res.Pieces, 0, content[len(content)-1])
	}
	return res, nil
}

// fragment returns the fragment of a track, without what the name skips.
func (f *File) fragment(s *timeshift.Segment, content timeshift.Content, track int) []byte {
	if t := &s.Format.Tracks[track]; t.Key == silenceKey {
		return t.Init.Silence(time.Duration(s.Start.UnixNano())+f.skip, time.Duration(s.End().UnixNano()))
	}
	if f.skip == 0 || s.Spans[track].Duration == 0 {
		return content[track]
	}
	run, _ := skipToKeyframe(&s.Format.Tracks[track], content[track], f.skip)
	return slices.Concat(run.Fragment(s.Number, 0)...)
}

// skipToKeyframe returns the samples of a fragment from its last keyframe within d, and how much precedes that.
func skipToKeyframe(t *timeshift.Track, fragment []byte, d time.Duration) (rest mp4.TrackRun, skipped time.Duration) {
	rest = t.Init.SplitTracks(fragment)[0]
	ticks := rest.Skip(codec.Ticks(d, timescale(t)))
	return rest, media.Time(ticks, timescale(t))
}

// hasTags reports whether the segments of a track carry the ID3 tags.
func hasTags(f *timeshift.Format, key string) bool { return f.HasID3 && f.Tracks[0].Key == key }

func (f *File) encodeCues(s *timeshift.Segment, stored []byte) (*hls.Response, error) {
	var cues []media.Cue
	if err := json.Unmarshal(stored, &cues); err != nil {
		return nil, fmt.Errorf("read recorded subtitles: %w", err)
	}
	from := time.Duration(s.Start.UnixNano())
	if f.extension == ".vtt" {
		text := subtitle.AppendWebVTT(nil, cues, from, from+s.Duration)
		return &hls.Response{Type: subtitle.WebVTTType, Pieces: [][]byte{text}}, nil
	}
	box := subtitle.WVTTSegment(s.Number, cues, from, from+s.Duration)
	return &hls.Response{Type: "video/mp4", Pieces: [][]byte{box}}, nil
}
