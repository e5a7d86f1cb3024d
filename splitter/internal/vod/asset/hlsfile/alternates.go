package hlsfile

import (
	"cmp"
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"weir/proxy/format/playlist"
	"weir/proxy/format/rtp"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/subtitle"
	"weir/splitter/internal/vod/asset/index"
	"weir/splitter/internal/vod/asset/mp4file"
	"weir/splitter/internal/vod/asset/tsfile"
)

// addMuxedAlternates adds the further tracks in the segments of the variant itself.
func (o *opener) addMuxedAlternates() {
	a, m := o.asset, o.reader.video
	add := func(d index.Demuxer, t index.Track, format string, text bmff.TextFormat) {
		r, other := o.reader, *m
		other.demuxers, other.tracks, other.head = []index.Demuxer{d}, []index.Track{m.tracks[0], t}, nil
		r.video, r.audio = &other, nil
		if o.reader.audio == m {
			r.audio, r.audioIndex, r.audioTrack = &other, 1, 1
		}
		switch {
		case len(m.demuxers) > 1:
			a.Tracks[0].Omit(t.Track, format, "is left out, because the playlist has several init segments")
		case t.IsAudio():
			a.AddAudio(t, &r, 1)
		case text != "":
			a.AddText(index.TrackInfo{Track: t.Track, Format: format}, mp4file.SampleCues(a, &r, 1, t.ClockRate, text))
		default:
			a.Tracks[0].Omit(t.Track, format, "is not supported in HLS segments")
		}
	}
	if d, isTS := m.demuxers[0].(*tsfile.Demuxer); isTS {
		addStream := func(d *tsfile.Demuxer) { add(d, d.Tracks[1], index.StreamFormat(d.Streams[1].Track), "") }
		o.reader.addTSEvents(a, tsfile.AddOtherStreams(a, d, addStream, [][]byte{m.head.Data}))
		return
	}
	o.reader.addMP4Events(a)
	mp4file.AddSegmentTracks(a, m.head, m.tracks, m.inits != nil, add)
}

// renditionsTimeout bounds the time that the renditions may add to opening a variant.
const renditionsTimeout = 10 * time.Second

// addRenditions adds the audio and subtitle renditions of variant v. One that cannot be opened is left out.
func (o *opener) addRenditions(h *playlist.HLS, v *playlist.Variant) error {
	ctx, cancel := context.WithTimeout(o.ctx, renditionsTimeout)
	defer cancel()
	a := o.asset
	for _, m := range o.otherRenditions(h, v) {
		label := manifest.LabelsOf(&m)
		format := "HLS " + media.KindNames[label.Kind]
		if !a.HasRoomFor(label, format) {
			continue
		}
		x := &opener{ctx: ctx, root: o.root, asset: &index.Builder{Tracks: a.Tracks[:1]}}
		x.reader = reader{video: o.reader.video, startDTS: o.reader.startDTS}
		add := x.addAudioRendition
		if label.Kind == media.Text {
			add = x.addSubtitleRendition
		}
		if err := add(a, m.URI, label); err != nil {
			a.IsIncomplete = true
			a.Tracks[0].Omit(label, format, "is left out: "+err.Error())
			continue
		}
		a.Alternates[len(a.Alternates)-1].Revision = index.VersionHash(0, x.texts)
		a.Weight += int64(2 * len(x.texts))
	}
	return o.ctx.Err()
}

var audioCodecs = regexp.MustCompile(`(?i)mp4a|[ae]c-3|opus|flac`)

// otherRenditions labels the main audio, and returns the other audio and the subtitles that go with variant v. Audio
// of other groups is included if it has another codec.
func (o *opener) otherRenditions(h *playlist.HLS, v *playlist.Variant) (all []playlist.Media) {
	groups := map[string]string{} // by codec
	for _, x := range slices.Concat([]playlist.Variant{*v}, h.Variants) {
		if name := audioCodecs.FindString(x.Codecs); !x.Rendition && groups[name] == "" {
			groups[name] = x.Audio
		}
	}
	mainURI, isLabeled := v.URI, false
	if r := &o.reader; r.audio != nil && r.audio != r.video {
		mainURI = r.audio.uri
	}
	for _, m := range h.Media {
		isAudio := m.Type == playlist.AudioMedia && slices.Contains(slices.Collect(maps.Values(groups)), m.GroupID)
		isText := m.Type == playlist.SubtitlesMedia && m.GroupID == v.Subtitles
		isKnown := slices.ContainsFunc(all, func(o playlist.Media) bool { return o.URI == m.URI })
		switch uri := cmp.Or(m.URI, v.URI); {
		case !isAudio && !isText, isKnown:
		case isAudio && uri == mainURI && !isLabeled:
			o.asset.Tracks[len(o.asset.Tracks)-1].SetLabels(manifest.LabelsOf(&m))
			isLabeled = true
		case uri != mainURI && uri != v.URI:
			all = append(all, m)
		}
	}
	return all
}

func (o *opener) addAudioRendition(to *index.Builder, uri string, label media.Track) error {
	first, err := o.openAudio(uri)
	if err != nil {
		return err
	}
	r := o.reader
	r.audio.shift(r.video.segments[0].start)
	if err := o.alignEnd(r.audio, first); err != nil {
		return err
	}
	t := r.audio.tracks[r.audioIndex]
	t.SetLabels(label)
	t.Bitrate = first[r.audioIndex].Bitrate(t.ClockRate)
	to.AddAudio(t, &r, r.audioTrack)
	return nil
}

func (o *opener) addSubtitleRendition(to *index.Builder, uri string, label media.Track) error {
	h, err := o.readPlaylist(uri)
	if err != nil {
		return err
	}
	m, err := newMediaPlaylist(uri, h)
	if err != nil {
		return err
	}
	if m.inits != nil {
		return index.Malformed("its segments are not WebVTT")
	}
	r := o.reader
	m.shift(r.video.segments[0].start)
	info := index.TrackInfo{Track: label, Format: "WebVTT subtitle track"}
	to.AddText(info, func(ctx context.Context, f index.File, n int) ([]media.Cue, error) {
		return r.readCues(ctx, f, m, to.Segments[n])
	})
	return nil
}

// readCues returns the cues of the subtitle playlist m around a segment. Some packagers put a cue only into the segment
// in which it starts.
func (r *reader) readCues(ctx context.Context, f index.File, m *mediaPlaylist, s index.Segment) ([]media.Cue, error) {
	const maxFiles = 64
	var all []media.Cue
	var failure error
	isKnown, files := map[media.Cue]bool{}, 0
	for i, x := range m.segments {
		if m.segmentEnd(i) < s.Begins-index.CueLookback || x.start > s.End()+index.AudioTolerance {
			continue
		}
		cues, err := r.readWebVTT(ctx, f, m, x)
		failure = cmp.Or(failure, err)
		for _, c := range subtitle.Overlapping(cues, s.Begins-time.Second, s.End()+time.Second) {
			if !isKnown[c] {
				all, isKnown[c] = append(all, c), true
			}
		}
		files++
		if files == maxFiles || len(all) > index.MaxTextSamples {
			return all, index.Malformed("a segment has too many cues or WebVTT files")
		}
	}
	return all, failure
}

// readWebVTT returns the cues of a source segment on the asset's timeline. Without an X-TIMESTAMP-MAP, their times
// count from the start of the video, as in hls.js.
func (r *reader) readWebVTT(
	ctx context.Context, f index.File, m *mediaPlaylist, x segmentRef,
) ([]media.Cue, error) {
	p, err := m.fetch(ctx, f, x.Range)
	if err != nil {
		return nil, err
	}
	file, err := subtitle.Parse(p.Data)
	if err != nil {
		return nil, index.Malformed("%s: %v", DisplayName(x.URI), err)
	}
	if file.Map == nil || len(file.Cues) == 0 {
		return index.ShiftCues(file.Cues, r.video.segments[0].start), nil
	}
	base, err := r.epochBase(ctx, f, x.epoch)
	if err != nil {
		return nil, err
	}
	elapsed := rtp.Ticks(file.Cues[0].Start-file.Map.Local, 90000)
	pts := codec.UnwrapPTS((file.Map.PTS+elapsed)&(1<<33-1), rtp.Ticks(base+x.start, 90000)) - elapsed
	return index.ShiftCues(file.Cues, rtp.Duration(pts, 90000)-file.Map.Local-base), nil
}

// declaredCaptions returns the closed captions of a variant, as in media.Track.
func declaredCaptions(h *playlist.HLS, v *playlist.Variant) string {
	var all []string
	for _, m := range h.Media {
		if m.Type == playlist.CaptionsMedia && m.GroupID == v.Captions {
			all = append(all, m.InstreamID+":"+media.LanguageTag(m.Language))
		}
	}
	return strings.Join(all, ",")
}
