package web

import (
	"net/url"
	"strconv"

	"weir/proxy"
	"weir/proxy/monitor/stream"
	"weir/splitter/internal/page"
)

const (
	maxTiles     = 36 // of a wall whose URL names its streams
	tilesPerPage = 16 // of any other
)

// chosenWall returns the wall of the streams at paths.
func (s *Router) chosenWall(v *proxy.Viewer, paths []string) (wall page.Wall) {
	for _, at := range paths {
		switch {
		case !proxy.IsCleanPath(at) || at == "/" || len(wall.Cards) == maxTiles:
		case s.MayList(v, at):
			wall.Cards = append(wall.Cards, s.streamCard(at))
		default: // the name is private, but a hook may still admit the tile's request
			wall.Cards = append(wall.Cards, page.Card{Path: at, Name: at})
		}
	}
	return wall
}

// pagedWall returns the page that query selects from the cameras and the other live video. Its tiles start their
// streams, so a page ends before it would exceed the viewer's limit of streams, or a channel list's limit of pulls.
func (s *Router) pagedWall(
	v *proxy.Viewer, query url.Values, others page.CardCatalog, running map[string]stream.ActiveStream,
) page.Wall {
	wanted, _ := strconv.Atoi(query.Get("page"))
	wall, size := page.Wall{Number: 1}, wallPageSize(v)
	pulls := map[string]int{} // of this page, by channel list
	for c := range page.Search(query, s.sourceCatalog(), others) {
		list := s.cfg.Feeds.ListOf(c.Path)
		// An idle channel is started only if it is known how many connections its provider allows.
		isShown := list.Path == "" || list.MaxPulls > 0
		if f := running[c.Path]; f.Status.State == stream.Live {
			isShown = describe(c, f.Status, f.Stats()).Kind != page.RadioCard
		}
		if !isShown || !s.isListed(v, c.Path) {
			continue
		}
		isListFull := list.MaxPulls > 0 && pulls[list.Path] == list.MaxPulls
		if isListFull || len(wall.Cards) == size {
			if wall.Number >= wanted {
				wall.HasNext = true
				break
			}
			wall.Number, wall.Cards = wall.Number+1, wall.Cards[:0]
			clear(pulls)
		}
		wall.Cards = append(wall.Cards, c)
		pulls[list.Path]++
	}
	return wall
}

func wallPageSize(v *proxy.Viewer) int {
	if g := v.Grant; g != nil && g.ViewerLimit() > 0 {
		return min(g.ViewerLimit(), tilesPerPage)
	}
	return tilesPerPage
}
