package vod

import (
	"context"
	"io"
	"math"
	"net/http"
	"slices"
	"strings"

	"weir/proxy"
	"weir/splitter/internal/format/hls/hlsts"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/vod/asset/index"
)

// joinWord is in the names of MPEG-TS files that join a variant's video with an audio rendition. The name of the audio
// follows it, without namePrefix:
//
//	film_1_with_0_audio-aac.ts.m3u8
//	film_1_VERSION_0_with_0_VERSION_audio-aac_map.7.7.ts
const joinWord = "_with_"

func joinNames(videoStem, audio string) string {
	return videoStem + joinWord + strings.TrimPrefix(audio, namePrefix)
}

func cutJoinedName(name string) (videoStem, audio string, ok bool) {
	videoStem, audio, ok = strings.Cut(name, joinWord)
	return videoStem, namePrefix + audio, ok
}

// tsIndex returns the multivariant playlist p of a program, for MPEG-TS segments.
func (l *Library) tsIndex(e *catalogEntry, of program, p *manifest.Multivariant) *generatedHTTPResponse {
	join := func(variant int, audio *manifest.Track) string {
		muxed := p.Variants[variant].URI
		isMuxed := func(r rendition) bool {
			return r.name.key == "" && audio.URI == renditionPlaylistName(of.variants[variant].number, r.key)
		}
		if slices.ContainsFunc(of.audio, isMuxed) {
			return muxed
		}
		return joinNames(strings.TrimSuffix(muxed, ".m3u8"), audio.URI)
	}
	text, err := hlsts.Index(p, join, func(warning string) { l.warn(e.path, warning) })
	if err != nil {
		return errorResponse(http.StatusUnsupportedMediaType, proxy.Refused(err).Detail)
	}
	res := playlistResponse(manifest.PlaylistType, text)
	res.maxAge = of.maxAge
	return res
}

// tsPlaylist is findPlaylist for MPEG-TS segments.
func (l *Library) tsPlaylist(ctx context.Context, e *catalogEntry, name string) (*manifest.MediaPlaylist, error) {
	videoStem, audioName, isJoined := cutJoinedName(name)
	if isJoined {
		name = videoStem + videoOnlySuffix
	}
	p, err := l.findPlaylist(ctx, e, name)
	if err != nil {
		return nil, err
	}
	if isJoined {
		audio, err := l.findPlaylist(ctx, e, audioName)
		if err != nil {
			return nil, err
		}
		stem := strings.TrimSuffix(p.Init, "_init.mp4")
		p.Init = joinNames(stem, audio.Init)
		for i, s := range p.Segments {
			p.Segments[i].URI = strings.TrimSuffix(p.Init, "_init.mp4") + strings.TrimPrefix(s.URI, stem)
		}
	}
	hlsts.ConvertPlaylist(p)
	return p, nil
}

// tsSegment returns an MPEG-TS segment, which may be cached for as long as those that it is made of.
func (l *Library) tsSegment(
	req *http.Request, opts proxy.FetchOptions, e *catalogEntry, s hlsts.Segment,
) (_ *generatedHTTPResponse, err error) {
	ts := &generatedHTTPResponse{
		status: http.StatusOK, contentType: hlsts.SegmentType, maxAge: segmentTTL,
		etag: strings.TrimPrefix(s.Media, namePrefix),
	}
	read := func(name string) ([]byte, error) {
		res, err := l.mediaResponse(req, opts, e, name)
		if err != nil {
			return nil, err
		}
		if res.maxAge < ts.maxAge {
			ts.maxAge, ts.etag = res.maxAge, ""
		}
		if res.segment == nil {
			return res.body, nil
		}
		b := make([]byte, res.segment.size())
		_, err = io.ReadFull(res.segment, b)
		return b, err
	}
	var audio []hlsts.Audio
	if videoStem, audioInit, ok := cutJoinedName(s.Init); ok {
		s.Init, s.Media = videoStem+"_init.mp4", videoStem+s.Media[strings.LastIndexByte(s.Media, '_'):]
		if audio, err = l.joinedAudio(req.Context(), e, s.Media, audioInit, read); err != nil {
			return nil, err
		}
	}
	if ts.body, err = s.Convert(read, audio); err != nil {
		return nil, err
	}
	return ts, nil
}

// joinedAudio returns the audio for a segment of video, given the name of its init segment. It may come from another
// variant, with other segments.
func (l *Library) joinedAudio(
	ctx context.Context, e *catalogEntry, videoName, audioInit string, read hlsts.ReadFunc,
) (all []hlsts.Audio, err error) {
	video, segment, err := l.openSegment(ctx, e, videoName)
	if err != nil {
		return nil, err
	}
	if segment.number < 0 || segment.number >= len(video.asset.Segments) {
		return nil, errNoSegment
	}
	audio, name, err := l.openSegment(ctx, e, audioInit)
	if err != nil {
		return nil, err
	}
	init, err := read(audioInit)
	if err != nil {
		return nil, err
	}
	span := spanOf(video.asset, segment.number)
	if segment.number == 0 {
		span.From = math.MinInt64
	}
	for name.number = range audio.asset.Segments {
		if share, ok := span.Share(spanOf(audio.asset, name.number)); ok {
			fragments, err := read(name.String())
			if err != nil {
				return nil, err
			}
			all = append(all, hlsts.Audio{Init: init, Fragments: fragments, Share: share})
		}
	}
	return all, nil
}

// spanOf returns the time from a segment to the next.
func spanOf(a *index.Asset, n int) hlsts.Span {
	if n+1 == len(a.Segments) {
		return hlsts.Span{From: a.Segments[n].Begins, To: a.Segments[n].End()}
	}
	return hlsts.Span{From: a.Segments[n].Begins, To: a.Segments[n+1].Begins}
}
