package vod

import (
	"fmt"
	"path"
	"strconv"
	"strings"

	"weir/splitter/internal/format/hls/hlsts"
	"weir/splitter/internal/media"
	"weir/splitter/internal/vod/asset/index"
)

// File names in an asset's directory.
const (
	indexName    = "index.m3u8"
	manifestName = "manifest.mpd"
	nvodName     = "near.m3u8"
	namePrefix   = "film_" // of all other names
)

// isAssetName reports whether name can be in an asset's directory. The empty name is the player page.
func isAssetName(name string) bool {
	name, _ = hlsts.PlaylistSource(name, indexName)
	return name == "" || name == indexName || name == manifestName || name == nvodName ||
		strings.HasPrefix(name, namePrefix)
}

// fileName returns the name under which the edge caches a source file, or from maxVariants on a sidecar.
// The .m4s extension makes the cluster assign the
// file to the edge that owns the asset's directory.
func fileName(variant int) string { return fmt.Sprintf("%s%d.m4s", namePrefix, variant) }

func playlistName(variant int) string { return fmt.Sprintf("%s%d.m3u8", namePrefix, variant) }

// videoOnlySuffix ends the name of a media playlist that leaves out the audio, in place of ".m3u8".
const videoOnlySuffix = "_video.m3u8"

// cutVideoOnly returns the usual name of a media playlist, and the track that the named one has: the first, or
// index.AllTracks.
func cutVideoOnly(name string) (usual string, track int) {
	if stem, ok := strings.CutSuffix(name, videoOnlySuffix); ok {
		return stem + ".m3u8", 0
	}
	return name, index.AllTracks
}

// renditionPlaylistName returns the name of the media playlist of an audio or subtitle rendition.
func renditionPlaylistName(variant int, key string) string {
	return fmt.Sprintf("%s%d_%s.m3u8", namePrefix, variant, key)
}

func parseRenditionPlaylistName(name string) (variant int, key string, ok bool) {
	number, key, _ := strings.Cut(strings.TrimSuffix(strings.TrimPrefix(name, namePrefix), ".m3u8"), "_")
	variant, _ = strconv.Atoi(number)
	return variant, key, variant >= 0 && isRenditionKey(key) && renditionPlaylistName(variant, key) == name
}

func isRenditionKey(s string) bool {
	return strings.HasPrefix(s, string(media.Audio)) || strings.HasPrefix(s, string(media.Text))
}

// channelPlaylistName returns the name of a near-VOD channel's media playlist.
func channelPlaylistName(channel, variant int) string {
	return fmt.Sprintf("%snear_%d_%d.m3u8", namePrefix, channel, variant)
}

func parseChannelPlaylistName(name string) (channel, variant int, ok bool) {
	stem, near := strings.CutPrefix(name, namePrefix+"near_")
	first, second, _ := strings.Cut(strings.TrimSuffix(stem, ".m3u8"), "_")
	channel, _ = strconv.Atoi(first)
	variant, _ = strconv.Atoi(second)
	return channel, variant, near && channel >= 0 && variant >= 0 && channelPlaylistName(channel, variant) == name
}

// referencedName returns the name under which the edge caches a file that an origin's playlist references by uri. in is
// the playlist's own cache name. The result includes a hash of the playlist's HTTP validator, so it changes when the
// playlist is replaced.
func referencedName(in, validator, uri string) string {
	return strings.TrimSuffix(in, ".m4s") + "." + hashOf([]byte(validator+"\x00"+uri)) + ".m4s"
}

// parentPlaylistName takes a name made by referencedName, and returns the name of the playlist that references that
// file. It returns "" for an asset's top-level source file.
func parentPlaylistName(name string) string {
	stem := strings.TrimSuffix(name, ".m4s")
	if dot := strings.LastIndexByte(stem, '.'); dot >= 0 {
		return stem[:dot] + ".m4s"
	}
	return ""
}

func parseVariantName(name, ext string) (variant int, ok bool) {
	digits, hasPrefix := strings.CutPrefix(name, namePrefix)
	digits, hasSuffix := strings.CutSuffix(digits, ext)
	n, err := strconv.ParseUint(digits, 10, 8)
	return int(n), hasPrefix && hasSuffix && err == nil
}

// A segmentName identifies a media segment, or the init segment if number is -1.
type segmentName struct {
	variant int
	version string
	track   int // a track index, or index.AllTracks
	number  int
	loop    int64 // on a near-VOD channel, the number of completed loops

	key, revision string // of an alternate, which has no track index
	isWebVTT      bool
	hasEvents     bool // the segment starts with emsg boxes
}

// eventsSuffix follows the track in the names of segments with emsg boxes. Under its plain name, a segment has none.
const eventsSuffix = "-emsg"

// prefix returns the part of the name that all segments of the track share.
func (n segmentName) prefix() string {
	track := "all"
	switch {
	case n.revision != "":
		track = n.key + "--" + n.revision
	case n.key != "":
		track = n.key
	case n.track != index.AllTracks:
		track = strconv.Itoa(n.track)
	}
	if n.hasEvents {
		track += eventsSuffix
	}
	return fmt.Sprintf("%s%d_%s_%s_", namePrefix, n.variant, n.version, track)
}

// String returns the file name. parseSegmentName accepts only this form, so each segment has one cache key.
func (n segmentName) String() string {
	if n.number < 0 {
		return n.prefix() + "init.mp4"
	}
	if n.isWebVTT {
		return n.prefix() + strconv.Itoa(n.number) + ".vtt"
	}
	if n.loop > 0 && n.key == "" {
		return fmt.Sprintf("%s%d_%d.m4s", n.prefix(), n.number, n.loop)
	}
	return n.prefix() + strconv.Itoa(n.number) + ".m4s"
}

func parseSegmentName(name string) (p segmentName, ok bool) {
	stem := strings.TrimSuffix(strings.TrimPrefix(name, namePrefix), path.Ext(name))
	fields := strings.Split(stem, "_")
	if len(fields) == 5 {
		p.loop, _ = strconv.ParseInt(fields[4], 10, 32)
	} else if len(fields) != 4 {
		return p, false
	}
	p.variant, _ = strconv.Atoi(fields[0])
	p.version, p.track, p.number = fields[1], index.AllTracks, -1
	if isRenditionKey(fields[2]) {
		p.key, p.revision, _ = strings.Cut(fields[2], "--")
		p.isWebVTT = path.Ext(name) == ".vtt"
	} else {
		var track string
		track, p.hasEvents = strings.CutSuffix(fields[2], eventsSuffix)
		if track != "all" {
			p.track, _ = strconv.Atoi(track)
		}
	}
	if fields[3] != "init" {
		p.number, _ = strconv.Atoi(fields[3])
	}
	return p, p.String() == name && p.variant >= 0
}
