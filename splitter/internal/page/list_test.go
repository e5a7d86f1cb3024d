package page

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
)

func listOf(query string, a, b CardCatalog) CardList {
	values, _ := url.ParseQuery(query)
	return NewList(values, a, b, func(path string) bool { return path != "/hidden" })
}

func TestListOrderAndSearch(t *testing.T) {
	t.Parallel()
	card := func(group, name string) Card {
		return Card{Kind: VideoCard, Path: "/" + name, Name: name, Group: group}
	}
	a := NewCatalog([]Card{
		card("Floor 10", "roof"), card("Floor 2", "aisle-10"), card("Floor 2", "aisle-2"), card("Secret", "hidden"),
	})
	b := NewCatalog([]Card{
		{Kind: FolderCard, Path: "/vod", Name: "movies", Group: "A"},
		card("Floor 2", "Aisle-03"), card("Floor 2", "aisle"),
	})
	for query, want := range map[string]string{
		"":                    "aisle aisle-2 Aisle-03 aisle-10 roof movies",
		"q=AISLE-+floor":      "aisle-2 Aisle-03 aisle-10",
		"q=vod&page=-1":       "movies",
		"group=Floor+10":      "roof",
		"group=Floor+10&q=ai": "",
		"q=hidden":            "",
		"page=99999999999999": "",
	} {
		var names []string
		l := listOf(query, a, b)
		for _, c := range l.Cards {
			names = append(names, c.Name)
		}
		if got := strings.Join(names, " "); got != want {
			t.Errorf("?%s lists %q, want %q", query, got, want)
		}
		if got := fmt.Sprint(l.Groups); got != "[{Floor 2 4} {Floor 10 1} {A 1}]" {
			t.Errorf("?%s has the groups %s", query, got)
		}
	}
}

func TestLargeListIsPaged(t *testing.T) {
	t.Parallel()
	cards := make([]Card, 10_000)
	for i := range cards {
		cards[i] = Card{Kind: VideoCard, Path: fmt.Sprint("/tv/", i), Name: fmt.Sprint(i), Group: fmt.Sprint("g", i/2)}
	}
	all := NewCatalog(cards)
	for query, want := range map[string]string{
		"": "0 0 2 1–120 of 10000", "page=2": "120 1 3 121–240 of 10000", "page=84": "9960 83 0 9961–10000 of 10000",
	} {
		l := listOf(query, all, nil)
		if got := fmt.Sprintf("%s %d %d %s", l.Cards[0].Name, l.Previous, l.Next, l.Note); got != want {
			t.Errorf("?%s: %s, want %s", query, got, want)
		}
		if size := len(l.Render(http.Header{})); size > 200<<10 || len(l.Groups) != maxGroups {
			t.Errorf("?%s: %d bytes, %d groups", query, size, len(l.Groups))
		}
	}
}

func TestPagesEscapeTextAndLoadNothingElse(t *testing.T) {
	t.Parallel()
	const markup = `"><marquee>`
	var cards []Card
	for _, logo := range []string{
		"https://me:secret@elsewhere/a.png", "javascript://elsewhere",
		"//elsewhere/a.png", "/logos/../../elsewhere",
	} {
		cards = append(cards, Card{
			Kind: VideoCard, Path: "/" + markup, Name: markup, Group: markup, Detail: markup, Logo: logo,
		})
	}
	for _, p := range []interface{ Render(http.Header) []byte }{
		CardList{Title: markup, Search: markup, Cards: cards, Groups: []CardGroup{{markup, 1}, {"b", 1}}},
		Wall{Cards: cards},
		Player{Name: markup, Problem: markup}, Player{Name: markup, File: markup, Type: markup},
	} {
		h := http.Header{}
		html, policy := string(p.Render(h)), h.Get("Content-Security-Policy")
		if strings.Contains(html, "<marquee") || strings.Contains(html, "elsewhere") {
			t.Errorf("%T has markup or another host", p)
		}
		if !strings.Contains(policy, "script-src 'sha256-") || strings.Contains(policy, "unsafe") ||
			strings.Contains(policy, "frame-ancestors") {
			t.Errorf("%T has the policy %s", p, policy)
		}
	}
}

func TestLogoStartsNoPull(t *testing.T) {
	t.Parallel()
	for logo, want := range map[string]string{"/logos/a.PNG": "./logos/a.PNG", "/cam/live.mjpeg": "", "/cam": ""} {
		if got := (Card{Logo: logo}).LocalLogo(); got != want {
			t.Errorf("%s: got %q, want %q", logo, got, want)
		}
	}
}
