package replay

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/bluenviron/mediacommon/v2/pkg/codecs/g711"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/frames"
	"weir/splitter/internal/timeshift"
)

// A renderer reads the media of parts. The same part and Joiner always give the same bytes.
type renderer struct {
	Request
	read        func(context.Context, *timeshift.Segment) (timeshift.Content, error)
	warnings    []string // about the first part
	lacksTracks bool     // a track of any part has been left out
}

// A chunk is the frames that one track has in one segment, on the output's timeline.
type chunk struct {
	*timeshift.Track
	frames []media.Frame
}

func (r *renderer) warn(p *part, format string, args ...any) {
	if text := fmt.Sprintf(format, args...); p.isFirst && !slices.Contains(r.warnings, text) {
		r.warnings = append(r.warnings, text)
	}
}

const rawAudioWarning = "recorded G.722, G.726 and PCM play only in HLS and DASH"

// keepsRawAudio reports whether the output has that audio with its QuickTime sample entry, which ffmpeg plays. An
// export is the only copy that stays.
func (r *renderer) keepsRawAudio() bool { return r.IsExport && r.IsMP4 }

// chunks returns the video and audio of a part that belong in the output, the video first.
func (r *renderer) chunks(ctx context.Context, p *part) (all []chunk, err error) {
	for _, s := range append([]*timeshift.Segment{p.Segment}, p.audio...) {
		if s.IsGap {
			continue
		}
		content, err := r.read(ctx, s)
		if err != nil {
			return nil, err
		}
		for i := range s.Format.Tracks {
			if t := &s.Format.Tracks[i]; manifest.IsUnlisted(t.Init) && !r.keepsRawAudio() {
				r.lacksTracks = true
				r.warn(p, rawAudioWarning)
			} else if t.Init != nil {
				all = append(all, chunk{t, t.Init.Frames(content[i])})
			}
		}
	}
	if all == nil {
		return nil, &proxy.Refusal{Reason: proxy.UnsupportedCodec, Detail: rawAudioWarning}
	}
	r.trim(p, all)
	return r.selectAudio(p, all), nil
}

// trim moves the frames to the output's timeline, and removes those outside the part and the requested range.
func (r *renderer) trim(p *part, all []chunk) {
	from, to := time.Duration(0), time.Duration(math.MaxInt64)
	if !r.Range.IsOpen() && !r.IsExport {
		to = unixTime(r.Range.End)
	}
	for i, f := range all[0].frames {
		isStart := p.isFirst && f.IsKey && f.PTS <= unixTime(r.Range.Start)
		if isStart || p.isBreak && i == 0 {
			from = f.DTS
		}
	}
	if r.IsExport && p.isFirst {
		from = 0
	}
	for i := range all {
		c := &all[i]
		if len(p.audio) > 0 && c.Kind == media.Audio {
			from, to = max(from, unixTime(p.audioFrom)), min(to, unixTime(p.End())+p.audioTail)
		}
		c.frames = slices.DeleteFunc(c.frames, func(f media.Frame) bool { return f.DTS < from || f.DTS >= to })
		if c.Kind == media.Video {
			p.compressOverlap(c.frames)
		}
		for i := range c.frames {
			c.frames[i].DTS += p.shift
			c.frames[i].PTS += p.shift
		}
	}
}

// compressOverlap moves the video that the previous part has had into a moment after its end. Decoders need those
// frames, but at their own speed they would make the audio repeat or pause.
func (p *part) compressOverlap(video []media.Frame) {
	if p.overlap == 0 || len(video) == 0 {
		return
	}
	room := min(leadIn, p.Duration-p.overlap)
	end, ratio := unixTime(p.Start)+p.overlap+room, float64(room)/float64(p.overlap+room)
	move := func(t time.Duration) time.Duration { return max(t, end-time.Duration(float64(max(end-t, 0))*ratio)) }
	reordering := video[0].PTS - video[0].DTS
	for i := range video {
		f := &video[i]
		f.Duration = move(f.DTS+f.Duration) - move(f.DTS)
		f.DTS, f.PTS = move(f.DTS), move(f.PTS-reordering)+reordering
	}
}

func unixTime(t time.Time) time.Duration { return time.Duration(t.UnixNano()) }

// selectAudio removes the audio other than that of the requested language, if there is such audio.
func (r *renderer) selectAudio(p *part, all []chunk) []chunk {
	if r.Language == "" {
		return all
	}
	var tracks []media.Track
	for i, c := range all {
		tracks = append(tracks, c.Track.Track)
		tracks[i].ID = i
	}
	t := media.SelectLanguage(tracks, r.Language, media.Any)
	if t == nil {
		r.warn(p, "the recording has no audio %+.40q; using all tracks", r.Language)
		return all
	}
	key := all[t.ID].Key
	return slices.DeleteFunc(all, func(c chunk) bool { return c.Kind == media.Audio && c.Key != key })
}

// ts returns a part as TS packets that follow those that j has seen.
func (r *renderer) ts(ctx context.Context, p *part, j *mpegts.Joiner) (ts []byte, err error) {
	ts, err = r.mux(ctx, p, j)
	if err != nil {
		return nil, err
	}
	if p.isBreak && !p.isFirst {
		var marker tsrtp.ViewerSkipSplicer
		marker.Skip()
		ts = marker.Mark(ts)
	}
	j.Continue(ts)
	return ts, nil
}

func (r *renderer) mux(ctx context.Context, p *part, j *mpegts.Joiner) ([]byte, error) {
	if p.isTransport() {
		content, err := r.read(ctx, p.Segment)
		if err != nil {
			return nil, err
		}
		return bytes.Clone(content[0]), nil
	}
	chunks, err := r.chunks(ctx, p)
	if err != nil {
		return nil, err
	}
	var keys []string
	var tracks []media.Track
	var all []media.Frame
	for _, c := range chunks {
		t := c.toElementary()
		t.ID = slices.Index(keys, c.Key)
		if t.ID < 0 {
			t.ID = len(keys)
			keys, tracks = append(keys, c.Key), append(tracks, t)
		}
		for _, f := range c.frames {
			f.Track = t.ID
			all = append(all, f)
		}
	}
	slices.SortStableFunc(all, func(a, b media.Frame) int { return cmp.Compare(a.DTS, b.DTS) })
	ts, carried, err := j.Mux(tracks, all)
	if len(carried) < len(tracks) {
		r.lacksTracks = true
		r.warn(p, "MPEG-TS cannot carry all tracks of the recording; clip.mp4 and HLS have them")
	}
	if err != nil {
		return nil, &proxy.Refusal{Reason: proxy.UnsupportedCodec, Detail: "the recording has " + err.Error()}
	}
	return ts, nil
}

// toElementary gives the frames the form and the parameters that a packager expects, and returns their track. That has
// no codec if MPEG-TS cannot carry it.
func (c *chunk) toElementary() media.Track {
	t, stored := media.Track{Kind: c.Kind}, c.Init.Configs()[0]
	if init, err := bmff.ReadInit(c.Init.Bytes); err == nil {
		t = init.Tracks[0].Track
	} else if stored.Codec == media.FLAC { // it was G.711, and A-law loses little as µ-law
		t = media.AudioTrack(media.Mulaw, stored.ClockRate, stored.Channels)
	}
	t.Language, t.Role = c.Language, c.Role
	video, audio := (*media.VideoParams)(nil), frames.AudioParamsOf(&t)
	if t.Kind == media.Video {
		video = &media.VideoParams{Codec: t.Codec.RTP(), Sets: rtp.ParseParameterSets(t.Config)}
	}
	for i := range c.frames {
		f := &c.frames[i]
		f.Video, f.Audio = video, audio
		if t.Codec == media.Mulaw {
			f.Data, _ = g711.Mulaw(mp4.FLACSamples(f.Data)).Marshal() // fails only for half a sample
		}
	}
	return t
}

// addParameterSets puts those of H.264 or H.265 before each keyframe. ffmpeg's parser ignores a further sample entry.
func (c *chunk) addParameterSets() {
	var sets []byte
	for _, s := range rtp.ParseParameterSets(c.toElementary().Config) {
		sets = append(binary.BigEndian.AppendUint32(sets, uint32(len(s))), s...)
	}
	for i := range c.frames {
		if f := &c.frames[i]; f.IsKey {
			f.Data = slices.Concat(sets, f.Data)
		}
	}
}
