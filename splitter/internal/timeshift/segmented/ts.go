package segmented

import (
	"context"
	"fmt"
	"slices"
	"time"

	"weir/proxy"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/hls/hlsts"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/media"
	"weir/splitter/internal/output/segmentaudio"
	"weir/splitter/internal/timeshift"
)

// These keys select the video. In MPEG-TS it is joined with the default audio, which the first derives if necessary.
const withAACKey, withOriginalKey = "with-aac", "with-original"

func (s selector) isJoined() bool { return s.key == withAACKey || s.key == withOriginalKey }

// TSIndex is Index for MPEG-TS segments. warn gets a message if codecs are left out.
func TSIndex(ctx context.Context, w *timeshift.Window, v View, warn func(string)) (*hls.Response, error) {
	p, err := describe(ctx, w, v)
	if err != nil {
		return nil, err
	}
	join := func(variant int, audio *manifest.Track) string {
		s := selector{p.renditions[variant], withOriginalKey}
		if audio.IsDerived {
			s.key = withAACKey
		} else if s.rendition == timeshift.MainRendition && audio.Key == timeshift.AudioKey {
			s.key = muxedKey
		}
		return s.fileName(p.view.String() + ".m3u8")
	}
	text, err := hlsts.Index(&p.Multivariant, join, warn)
	return &hls.Response{Type: manifest.PlaylistType, Pieces: [][]byte{text}}, err
}

// JoinedAudio returns the audio to add to the named segment in MPEG-TS, if any. read returns the files of Media.
func JoinedAudio(
	ctx context.Context, a *timeshift.Archive, stream, name string, read hlsts.ReadFunc,
) (all []hlsts.Audio, err error) {
	f, err := ParseFile(name)
	if err != nil || !f.isJoined() {
		return nil, err
	}
	video, segments, err := f.findAudio(ctx, a, stream)
	if err != nil {
		return nil, err
	}
	if f.key == withAACKey {
		segments = withDerived(segments, &segmentaudio.Offer{IsTS: true})
	}
	for i, s := range segments {
		t := manifest.TSAudio(tracksOf(segments[i : i+1]))
		share, ok := video.Share(spanOf(s))
		if !ok || t == nil {
			continue
		}
		audio := selector{f.audioRendition(), t.Key}
		if s.Spans[audio.tracks(s.Format)[0]].Duration == 0 {
			continue
		}
		fragments, err := read(audio.fileName(fmt.Sprintf("s%d.m4s", s.Start.UnixMilli())))
		if err != nil {
			return nil, err
		}
		all = append(all, hlsts.Audio{Init: t.Init.Bytes, Fragments: fragments, Share: share})
	}
	if all == nil && f.key == withAACKey { // see silenceKey
		init := segmentaudio.Describe(media.Derive(&media.Track{}, media.AAC)).Init
		whole, _ := video.Share(video)
		all = []hlsts.Audio{{Init: init.Bytes, Fragments: init.Silence(video.From, video.To), Share: whole}}
	}
	return all, nil
}

func (s selector) audioRendition() string {
	if s.rendition == timeshift.MainRendition {
		return s.rendition
	}
	return hls.AudioMember
}

func spanOf(s *timeshift.Segment) hlsts.Span {
	return hlsts.Span{From: time.Duration(s.Start.UnixNano()), To: time.Duration(s.End().UnixNano())}
}

// findAudio returns the span of the file's video, and the segments around it that have the audio. A ladder's audio is
// cut at other times, so the newest video must wait until that is recorded.
func (f *File) findAudio(
	ctx context.Context, a *timeshift.Archive, stream string,
) (video hlsts.Span, audio []*timeshift.Segment, err error) {
	const pollInterval, maxDelay = 100 * time.Millisecond, 6 * time.Second
	w, err := a.Window(ctx, stream)
	if err != nil {
		return video, nil, err
	}
	near, _, err := f.findSegment(ctx, w)
	if err != nil {
		return video, nil, err
	}
	last := len(near) - 1
	s := near[last]
	video = spanOf(s)
	video.From += f.skip
	if f.rendition == timeshift.MainRendition {
		return video, near[last:], nil
	}
	if f.skip == 0 && last > 0 && s.Start.Sub(near[last-1].End()).Abs() < manifest.Tolerance {
		video.From = spanOf(near[last-1]).To
	}
	around := timeshift.Range{Start: s.Start.Add(-maxTrackOffset), End: s.End().Add(maxTrackOffset)}
	completes := func(o *timeshift.Segment) bool { return !o.End().Before(s.End()) }
	for {
		audio, err = w.Segments(ctx, hls.AudioMember, around)
		if err != nil || slices.ContainsFunc(audio, completes) || time.Since(s.End()).Abs() > maxDelay {
			return video, audio, err
		}
		if !proxy.Sleep(ctx, pollInterval) {
			return video, nil, ctx.Err()
		}
		if w, err = a.Window(ctx, stream); err != nil {
			return video, nil, err
		}
	}
}
