package vod

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"weir/splitter/internal/media"
	"weir/splitter/internal/media/subtitle"
	"weir/splitter/internal/vod/asset/index"
)

// A sidecar is a subtitle file beside an asset's source file, named as for Kodi, Plex and Jellyfin: movie.en.forced.srt
// belongs to movie.mp4. Sidecars are found in a folder by listing it, and at an origin by the option #subtitles.
type sidecar struct {
	index.TrackInfo
	url      string
	revision string               // a hash of the content
	size     int64                // in memory, once it is parsed
	parse    func() parsedSidecar // does its work once; nil if the file is left out
}

// A parsedSidecar is the content of a sidecar.
type parsedSidecar struct {
	cues   []media.Cue
	damage string // why cues are missing, or empty
	guess  string // why the text may be garbled, or empty
}

// A sidecarSet has the sidecars of an asset at one time. It is immutable.
type sidecarSet struct {
	files        []sidecar
	isIncomplete bool // the origin has failed
}

// Limits of sidecars.
const (
	maxSidecars      = 64       // of an asset
	maxSidecarBytes  = 32 << 20 // of an asset's files together
	sidecarCacheSize = 64 << 20
	sidecarTimeout   = 5 * time.Second // for all of an asset's, so that they cannot hold up its video for long
)

var sidecarFormats = map[string]string{".srt": "SRT", ".vtt": "WebVTT", ".ass": "ASS", ".ssa": "SSA"}

// unsupportedSidecarFormats are reported as left out.
var unsupportedSidecarFormats = []string{".sub", ".sup", ".smi", ".ttml"}

// sidecarsOf returns the sidecars of an entry. With revalidate, it reads them again, which reaches an origin at most
// once per playlistTTL.
func (l *Library) sidecarsOf(ctx context.Context, e *catalogEntry, revalidate bool) (*sidecarSet, error) {
	old := &sidecarSet{}
	if e.folder == "" && e.subtitles == nil {
		return old, nil
	}
	isLoaded := false
	load := func(ctx context.Context) (*sidecarSet, int64, error) {
		isLoaded = true
		return l.loadSidecars(ctx, e, old)
	}
	set, err := l.sidecars.Get(ctx, e.path, load)
	if err != nil || isLoaded || !revalidate {
		return set, err
	}
	old = set
	l.sidecars.RemoveIf(e.path, old)
	return l.sidecars.Get(ctx, e.path, load)
}

// loadSidecars reads the sidecars of an entry, and returns their size. It keeps those of old that are the same.
func (l *Library) loadSidecars(ctx context.Context, e *catalogEntry, old *sidecarSet) (*sidecarSet, int64, error) {
	readCtx, cancel := context.WithTimeout(ctx, sidecarTimeout)
	defer cancel()
	set, size := &sidecarSet{}, int64(0)
	for i, at := range e.sidecarURLs() {
		x := describeSidecar(e.sidecarStem(), at)
		file := &cachedFile{library: l, path: e.path + "/" + fileName(maxVariants+i), url: at, mustRevalidate: true}
		data, err := x.read(readCtx, file, maxSidecarBytes-size)
		before := slices.IndexFunc(old.files, func(o sidecar) bool { return o.url == at })
		switch {
		case errors.Is(err, errNoAsset):
			continue
		case err != nil && isTemporary(err) && before >= 0:
			x = old.files[before]
		case err != nil:
			x.leaveOut(err)
			set.isIncomplete = set.isIncomplete || isTemporary(err)
		case before >= 0 && old.files[before].revision == sidecarRevision(data):
			x = old.files[before]
		default:
			x.setContent(data)
		}
		set.files, size = append(set.files, x), size+x.size
	}
	return set, size, ctx.Err()
}

// read returns the content of the file, which must have at most room bytes.
func (x *sidecar) read(ctx context.Context, f *cachedFile, room int64) ([]byte, error) {
	if sidecarFormats[strings.ToLower(path.Ext(x.fileName()))] == "" {
		return nil, &unplayableError{"its format is not supported; convert it to SRT or WebVTT"}
	}
	data, err := f.Range(ctx, 0, subtitle.MaxFileSize+1)
	if cause := index.FormatError(""); errors.As(err, &cause) {
		return nil, &unplayableError{cause}
	}
	if int64(len(data)) > room {
		return nil, &unplayableError{"the asset's subtitle files are too large together"}
	}
	return data, err
}

func sidecarRevision(data []byte) string { return hashOf(data) + index.TextRevision }

// setContent prepares to parse the file. That is left to its first viewer, because the video waits for the list.
func (x *sidecar) setContent(data []byte) {
	x.revision = sidecarRevision(data)
	x.size = int64(len(data) + 64*min(bytes.Count(data, []byte(">")), subtitle.MaxCues))
	if err := subtitle.Check(data); err != nil {
		x.leaveOut(err)
		return
	}
	x.parse = sync.OnceValue(func() (p parsedSidecar) {
		text, codePage := subtitle.ToUTF8(data, x.Language)
		if codePage != "" {
			p.guess = fmt.Sprintf("the encoding of %s is guessed as %s; save it as UTF-8.", x.fileName(), codePage)
		}
		f, err := subtitle.Parse(text)
		if err = cmp.Or(err, f.Damage); err != nil {
			p.damage = fmt.Sprintf("%s is damaged: %v", x.fileName(), err)
		}
		p.cues = f.Cues
		return p
	})
}

func (x *sidecar) leaveOut(cause error) {
	x.Omission = fmt.Sprintf("%s is left out: %v", x.fileName(), cause)
}

func (x *sidecar) fileName() string { return path.Base(pathOf(x.url)) }

// pathOf returns the decoded path of a URL.
func pathOf(at string) string { return "/" + nameOf(at) }
