package vod

import (
	"context"
	"net/http"
	"path"
	"slices"
	"strings"

	"weir/splitter/internal/media"
	"weir/splitter/internal/output/segmentaudio"
	"weir/splitter/internal/page"
	"weir/splitter/internal/vod/asset/index"
)

// Assets returns the paths of the assets that have a player page, and a mount of their own.
func (l *Library) Assets() (paths []string) {
	for _, m := range l.mounts {
		if !m.pattern.IsWildcard() && !isRTSPURL(m.urls[0]) {
			paths = append(paths, m.pathPrefix)
		}
	}
	return paths
}

// A Mount describes one value of -vod.
type Mount struct {
	Path     string // without a trailing slash, and without the wildcard and what follows it
	Location string // the local folder, or the origin's host; empty for -origin
	HasPage  bool   // a listing or a player
}

// Mounts describes the values of -vod.
func (l *Library) Mounts() (all []Mount) {
	for _, m := range l.mounts {
		one := Mount{Path: m.pathPrefix, Location: string(m.folder), HasPage: l.HasIndex && m.hasListing()}
		if m.pattern.IsWildcard() {
			one.Path = path.Dir(m.pathPrefix)
		} else {
			one.HasPage = !isRTSPURL(m.urls[0])
		}
		if m.folder == "" && !strings.HasPrefix(m.origin, "/") {
			one.Location = m.origin
		}
		all = append(all, one)
	}
	return all
}

// playerPage returns the HTML player. It plays the source file by range requests if browsers support its container and
// audio and there is no choice of audio or quality, and HLS otherwise.
func (l *Library) playerPage(ctx context.Context, e *catalogEntry) (*generatedHTTPResponse, error) {
	v, err := l.openFirstVariant(ctx, e)
	if err != nil {
		return nil, err
	}
	p := page.Player{Name: path.Base(e.path), File: fileName(v.number), EmbedSites: l.EmbedSites}
	renditions, _, _ := l.renditionsOf(ctx, e, v, true) // the video plays without them
	derived, maxAge, err := l.offerDerived(e, v, renditions, &segmentaudio.Offer{})
	if err != nil {
		p.Unconverted = err.Error()
	}
	head := v.Head
	if checkPlayable(v.Asset) != nil {
		head = segmentaudio.Describe(media.Derive(&media.Track{}, media.AAC)).Init
	}
	renditions = append(renditions, derived...)
	p.Tracks, p.Audio, p.Video = v.pageTracks(renditions), v.pageAudio(renditions), v.videoFormat()
	isOtherAudio := func(t page.Track) bool { return t.Kind == media.Audio && !t.IsDefault }
	hasChoice := len(e.urls) > 1 || slices.ContainsFunc(p.Tracks, isOtherAudio)
	isNeeded := func(r rendition) bool { return r.source.Codec != media.FLAC } // browsers play that in a file
	if v.Plays && !hasChoice && !slices.ContainsFunc(derived, isNeeded) {
		p.Tracks = p.Tracks[:len(p.Tracks)-len(derived)]
		p.Offset = v.Segments[0].Begins + v.LeadIn
	} else {
		p.File, p.Type = indexName, head.Type
	}
	if parent, _ := path.Split(e.path); l.HasIndex && l.IsFolder(parent) {
		p.Back = "../"
	} else if l.HasIndex {
		p.Back = page.RootOf(e.path)
	}
	header := http.Header{}
	html := p.Render(header)
	a := playlistResponse(header.Get("Content-Type"), html)
	a.header, a.maxAge = header, maxAge
	return a, nil
}

// pageTracks returns the tracks for the page's menus.
func (v variant) pageTracks(renditions []rendition) (all []page.Track) {
	for _, r := range renditions {
		t := page.NewTrack(&r.Track, r.key)
		if r.Kind == media.Text {
			t.File = renditionPlaylistName(v.number, r.key)
		}
		all = append(all, t)
	}
	return all
}

// pageAudio returns all audio tracks of the file. The default is the best, even if it is left out.
func (v variant) pageAudio(renditions []rendition) (all []page.Track) {
	var tracks []media.Track
	add := func(x index.TrackInfo, key, codec string) {
		x.ID = len(all)
		format, _, _ := strings.Cut(x.Format, " audio")
		tracks = append(tracks, x.Track)
		all = append(all, page.Track{
			Kind: x.Kind, Key: key, Language: x.Language, Role: x.Role, Format: format, Codec: codec,
		})
	}
	for _, x := range v.TrackInfos() { // these come first, because the track that replaces one is marked as default too
		if x.Kind == media.Audio && x.Omission != "" {
			add(x, "", "")
		}
	}
	for _, r := range renditions {
		if r.Kind == media.Audio {
			add(r.TrackInfo, r.key, r.Describe().Init.Codecs)
		}
	}
	if best := media.Select(tracks, media.Audio, media.Any); best != nil {
		all[best.ID].IsDefault = true
	}
	return all
}

// videoFormat names the video of the file, even if it is left out. It returns "" if there is none.
func (v variant) videoFormat() string {
	for _, x := range v.TrackInfos() {
		if x.Kind == media.Video {
			return x.Format
		}
	}
	return ""
}
