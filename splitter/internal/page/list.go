package page

import (
	"cmp"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/monitor/stream"
)

const (
	cardsPerPage = 120
	maxGroups    = 2000 // in the menu
	maxWords     = 8    // of a search
)

// A CardKind is the kind of thing that a Card links to. Its value names the card's icon.
type CardKind string

// The kinds of cards.
const (
	VideoCard  CardKind = "video" // a live stream, unless it is known to have only audio
	RadioCard  CardKind = "radio"
	FolderCard CardKind = "folder" // of VOD assets
	AssetCard  CardKind = "play"
)

// A Card is one entry of a list.
type Card struct {
	Kind   CardKind
	Path   string // begins with a slash, and is relative to the list
	Name   string
	Group  string
	Logo   string        // URL of an image
	Status stream.Status // of a live stream
	Detail string        // a line below the name

	Thumbnail string    // the name of the stream's snapshot, or ""
	IsLadder  bool      // the wall asks for its smallest rendition
	TakenAt   time.Time // of the thumbnail, unless the stream is running
}

// AssetThumbnail is the Thumbnail of an AssetCard.
const AssetThumbnail = "snapshot.mp4"

// Link returns the relative URL of the card's page.
func (c Card) Link() string { return relativeURL(c.Path + "/") }

var imageExtensions = []string{".avif", ".gif", ".ico", ".jpeg", ".jpg", ".png", ".svg", ".webp"}

// RemoteLogo returns the logo if that is an HTTP URL without credentials. The viewer's token is not sent there.
func (c Card) RemoteLogo() string {
	u, err := url.Parse(c.Logo)
	if err != nil || !proxy.Schemes[u.Scheme].HTTP || u.User != nil {
		return ""
	}
	return c.Logo
}

// LocalLogo returns the relative URL of the logo if that is an image on this server. A logo such as
// /cam/door/live.mjpeg would start a pull.
func (c Card) LocalLogo() string {
	if !proxy.IsCleanPath(c.Logo) || !slices.Contains(imageExtensions, strings.ToLower(path.Ext(c.Logo))) {
		return ""
	}
	return relativeURL(c.Logo)
}

// IsStream reports whether the card is of a live stream.
func (c Card) IsStream() bool { return c.Kind == VideoCard || c.Kind == RadioCard }

// Badge returns the state of a live stream in words.
func (c Card) Badge() string {
	return strings.ReplaceAll(cmp.Or(string(c.Status.Reason), string(c.Status.State), "idle"), "_", " ")
}

// Tone returns the CSS class of the badge.
func (c Card) Tone() string {
	switch c.Status.State {
	case stream.Live:
		return "good"
	case stream.Connecting:
		return "warn"
	case stream.Failed:
		return "bad"
	}
	return "muted"
}

// A CardCatalog holds cards in the order of the list: streams before VOD, then by group and name in natural order.
type CardCatalog []*catalogEntry

type catalogEntry struct {
	Card
	order string
	text  string // what a search looks through
}

// NewCatalog sorts cards.
func NewCatalog(cards []Card) CardCatalog {
	all := make(CardCatalog, len(cards))
	for i, c := range cards {
		section, name := "1", c.Name
		if name == c.Path { // sorts /cam/door next to "Door 2"
			name = path.Base(name)
		}
		if c.IsStream() {
			section = "0"
		}
		all[i] = &catalogEntry{
			Card:  c,
			order: strings.Join([]string{section, NaturalKey(c.Group), c.Group, NaturalKey(name), c.Path}, "\x00"),
			text:  strings.ToLower(c.Name + " " + c.Path + " " + c.Group),
		}
	}
	slices.SortFunc(all, func(a, b *catalogEntry) int { return strings.Compare(a.order, b.order) })
	return all
}

// NaturalKey returns a string by which aisle-2 sorts before Aisle-10. It puts the length before each number.
func NaturalKey(s string) string {
	s = strings.ToLower(s)
	key := make([]byte, 0, len(s)+8)
	for s != "" {
		rest := strings.TrimLeft(s, "0123456789")
		if len(rest) == len(s) {
			key, s = append(key, s[0]), s[1:]
			continue
		}
		number := strings.TrimLeft(s[:len(s)-len(rest)], "0")
		key, s = append(append(key, '0', byte(min(len(number)+1, 255))), number...), rest
	}
	return string(key)
}

// merge yields the entries of two catalogs in order.
func merge(a, b CardCatalog) iter.Seq[*catalogEntry] {
	return func(yield func(*catalogEntry) bool) {
		for len(a)+len(b) > 0 {
			if len(a) == 0 || len(b) > 0 && b[0].order < a[0].order {
				a, b = b, a
			}
			if !yield(a[0]) {
				return
			}
			a = a[1:]
		}
	}
}

// A CardList is one page of the cards that match a search.
type CardList struct {
	Title      string
	Back       string // relative URL of the enclosing list, or ""
	IsIndex    bool   // links to playlist.m3u and the wall
	HasOrigins bool   // origins may have streams that are not listed

	Search, Group string
	Groups        []CardGroup // of all cards, whether they match or not
	Cards         []Card

	Previous, Next int    // numbers of the adjacent pages, or 0
	Note           string // follows the cards
	Warning        string // precedes them
}

// A CardGroup is a folder or M3U group.
type CardGroup struct {
	Name string
	Size int
}

// Matcher returns a function that reports whether a text has all the words of a search, regardless of case.
func Matcher(search string) func(text string) bool {
	words := strings.Fields(strings.ToLower(search))
	words = words[:min(len(words), maxWords)]
	return func(text string) bool {
		isMissing := func(word string) bool { return !strings.Contains(strings.ToLower(text), word) }
		return !slices.ContainsFunc(words, isMissing)
	}
}

// selector returns a function that reports whether an entry matches the parameters q and group of query.
func selector(query url.Values) func(*catalogEntry) bool {
	matches, group := Matcher(query.Get("q")), query.Get("group")
	return func(e *catalogEntry) bool { return (group == "" || group == e.Group) && matches(e.text) }
}

// Search yields the cards of two catalogs that match the parameters q and group of query, in order.
func Search(query url.Values, a, b CardCatalog) iter.Seq[Card] {
	isSelected := selector(query)
	return func(yield func(Card) bool) {
		for e := range merge(a, b) {
			if isSelected(e) && !yield(e.Card) {
				return
			}
		}
	}
}

// NewList returns the page that the parameters q, group and page of query select from the cards of two catalogs. It
// leaves out those for whose path isVisible is false.
func NewList(query url.Values, a, b CardCatalog, isVisible func(path string) bool) CardList {
	number, _ := strconv.ParseUint(query.Get("page"), 10, 16)
	l := CardList{Search: query.Get("q"), Group: query.Get("group"), Previous: max(int(number)-1, 0)}
	isSelected, skipped, total := selector(query), l.Previous*cardsPerPage, 0
	for e := range merge(a, b) {
		if !isVisible(e.Path) {
			continue
		}
		l.countGroup(e.Group)
		if !isSelected(e) {
			continue
		}
		if total++; total > skipped && len(l.Cards) < cardsPerPage {
			l.Cards = append(l.Cards, e.Card)
		}
	}
	if total > skipped+cardsPerPage {
		l.Next = l.Previous + 2
	}
	if len(l.Cards) > 0 && len(l.Cards) < total {
		l.Note = fmt.Sprintf("%d–%d of %d", skipped+1, skipped+len(l.Cards), total)
	}
	return l
}

func (l *CardList) countGroup(name string) {
	if n := len(l.Groups); n > 0 && l.Groups[n-1].Name == name {
		l.Groups[n-1].Size++
	} else if n < maxGroups {
		l.Groups = append(l.Groups, CardGroup{name, 1})
	}
}

// Sections splits the cards by group.
func (l CardList) Sections() (all [][]Card) {
	start := 0
	for i, c := range l.Cards {
		if i+1 == len(l.Cards) || l.Cards[i+1].Group != c.Group {
			all, start = append(all, l.Cards[start:i+1]), i+1
		}
	}
	return all
}

// Render returns the page's HTML, and sets its headers in h.
func (l CardList) Render(h http.Header) []byte {
	html := listPage().Render(h, l)
	if l.IsIndex { // for the logos
		h.Set(policyHeader, strings.Replace(h.Get(policyHeader), "img-src", "img-src http: https:", 1))
	}
	return html
}
