package web

import (
	"fmt"
	"os"
	"regexp"
	"strings"

	"weir/proxy"
	"weir/proxy/config/pathrule"
)

// Posters holds the names of image files, by the path at and below which live players show them.
type Posters struct{ table pathrule.Table[string] }

// ParsePosters parses entries of the form PATH=FILE, which are separated by white space. The files must be readable.
func ParsePosters(list string) (Posters, error) {
	posters := Posters{}
	for _, entry := range pathrule.SplitEntries(list) {
		at, file, _ := strings.Cut(entry, "=")
		clean, err := proxy.CleanPath(at)
		if err != nil || !strings.HasPrefix(at, "/") || file == "" {
			return Posters{}, fmt.Errorf("%s: expected PATH=FILE, such as /live/=poster.jpg", entry)
		}
		if _, err := os.ReadFile(file); err != nil {
			return Posters{}, fmt.Errorf("%s: %w", at, err)
		}
		posters.table.Set(pathrule.Prefix(clean), file)
	}
	return posters, nil
}

// of returns the poster with the longest prefix of a stream's path, or "".
func (p Posters) of(stream string) string {
	file, _ := p.table.Lookup(stream)
	return file
}

// sitePattern matches a host-source of Content Security Policy Level 3, without a path.
var sitePattern = regexp.MustCompile(`^(?i)(https?://)?(\*\.)?[a-z0-9-]+(\.[a-z0-9-]+)*(:\d+|:\*)?/?$`)

// ParseEmbedSites parses a list of sites, which are separated by commas or white space.
func ParseEmbedSites(list string) ([]string, error) {
	sites := strings.Fields(strings.ReplaceAll(list, ",", " "))
	for _, site := range sites {
		if !sitePattern.MatchString(site) {
			return nil, fmt.Errorf("%s: expected a site such as https://example.com or *.example.com", site)
		}
	}
	return sites, nil
}
