package vod

import (
	"fmt"
	"hash/fnv"
	"io"
	"strconv"
	"strings"

	"weir/splitter/internal/vod/asset"
)

// What is in the folder of a title.
const (
	indexName    = "index.m3u8"
	manifestName = "manifest.mpd"
	nearName     = "near.m3u8"
	prefix       = "film_" // of all other names
)

// ours reports whether a name in a folder may be that of a title's; "" is the folder itself.
func ours(name string) bool {
	return name == "" || name == indexName || name == manifestName || name == nearName || strings.HasPrefix(name, prefix)
}

// fileName is what a film itself is called. By the extension it belongs to its folder, so that one edge owns both.
func fileName(variant int) string { return fmt.Sprintf("%s%d.m4s", prefix, variant) }

func playlistName(variant int) string { return fmt.Sprintf("%s%d.m3u8", prefix, variant) }

// channelName is what the playlist of a channel is called.
func channelName(channel, variant int) string {
	return fmt.Sprintf("%snear_%d_%d.m3u8", prefix, channel, variant)
}

func parseChannel(name string) (channel, variant int, ok bool) {
	stem, near := strings.CutPrefix(name, prefix+"near_")
	first, second, _ := strings.Cut(strings.TrimSuffix(stem, ".m3u8"), "_")
	channel, _ = strconv.Atoi(first)
	variant, _ = strconv.Atoi(second)
	return channel, variant, near && channel >= 0 && variant >= 0 && channelName(channel, variant) == name
}

// namedName is what a file is called that another one names, a playlist: by that, and by what it says. So it has another name when the
// playlist is another one.
func namedName(in, mark, uri string) string {
	h := fnv.New64a()
	io.WriteString(h, mark+"\x00"+uri) //nolint:errcheck // never fails
	return fmt.Sprintf("%s.%016x.m4s", strings.TrimSuffix(in, ".m4s"), h.Sum64())
}

// namedIn is what the playlist is called that names a file; "" for the film's own.
func namedIn(name string) string {
	stem := strings.TrimSuffix(name, ".m4s")
	if dot := strings.LastIndexByte(stem, '.'); dot >= 0 {
		return stem[:dot] + ".m4s"
	}
	return ""
}

func numberIn(name, ending string) (variant int, ok bool) {
	digits, ours := strings.CutPrefix(name, prefix)
	digits, ends := strings.CutSuffix(digits, ending)
	n, err := strconv.ParseUint(digits, 10, 8)
	return int(n), ours && ends && err == nil
}

// A pieceName names a segment, or what players read before the first one (number -1), of one track or of all.
type pieceName struct {
	variant int
	version string
	track   int // asset.All, or which
	number  int
	loop    int64 // how often the film has been shown before, on a channel
}

// head is what all names of a track begin with.
func (p pieceName) head() string {
	track := "all"
	if p.track != asset.AllTracks {
		track = strconv.Itoa(p.track)
	}
	return fmt.Sprintf("%s%d_%s_%s_", prefix, p.variant, p.version, track)
}

// String is the name. Only strings that it has made are parsed: each piece has one name.
func (p pieceName) String() string {
	if p.number < 0 {
		return p.head() + "init.mp4"
	}
	if p.loop > 0 {
		return fmt.Sprintf("%s%d_%d.m4s", p.head(), p.number, p.loop)
	}
	return p.head() + strconv.Itoa(p.number) + ".m4s"
}

func parsePiece(name string) (p pieceName, ok bool) {
	stem, _, _ := strings.Cut(strings.TrimPrefix(name, prefix), ".")
	fields := strings.Split(stem, "_")
	if len(fields) == 5 {
		p.loop, _ = strconv.ParseInt(fields[4], 10, 32)
	} else if len(fields) != 4 {
		return p, false
	}
	p.variant, _ = strconv.Atoi(fields[0])
	p.version, p.track, p.number = fields[1], asset.AllTracks, -1
	if fields[2] != "all" {
		p.track, _ = strconv.Atoi(fields[2])
	}
	if fields[3] != "init" {
		p.number, _ = strconv.Atoi(fields[3])
	}
	return p, p.String() == name && p.variant >= 0
}
