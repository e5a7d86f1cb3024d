package srt

import (
	"errors"
	"fmt"
	"strings"

	"weir/proxy"
	"weir/proxy/config/pathrule"
	"weir/proxy/config/source"
)

// Passphrases holds the values of -srt.passphrase by prefix.
type Passphrases struct{ table pathrule.Table[[]string] }

// ParsePassphrases parses entries of the form PATH=PASSPHRASE, which are separated by white space. A passphrase may
// contain spaces.
func ParsePassphrases(list string) (Passphrases, error) {
	all := Passphrases{}
	for _, entry := range splitEntries(list) {
		prefix, passphrase, ok := splitPassphrase(entry)
		if !ok {
			return Passphrases{}, errors.New("must be PATH=PASSPHRASE, with a path such as /live/")
		}
		if err := source.CheckSRTPassphrase(passphrase); err != nil {
			return Passphrases{}, fmt.Errorf("of %s %w", prefix, err)
		}
		others, _ := all.table.Get(pathrule.Prefix(prefix))
		all.table.Set(pathrule.Prefix(prefix), append(others, passphrase))
	}
	return all, nil
}

// RedactPassphrases returns the list of ParsePassphrases with only its paths.
func RedactPassphrases(list string) string {
	var entries []string
	for _, entry := range splitEntries(list) {
		prefix, _, _ := splitPassphrase(entry)
		entries = append(entries, prefix+"=***")
	}
	return strings.Join(entries, " ")
}

func splitEntries(list string) (entries []string) {
	for line := range strings.Lines(list) {
		entries = append(entries, pathrule.SplitEntries(line)...)
	}
	return entries
}

func splitPassphrase(entry string) (prefix, passphrase string, ok bool) {
	escaped, passphrase, _ := strings.Cut(entry, "=")
	prefix, err := proxy.CleanPath(escaped)
	if strings.Trim(passphrase, "=") == "" || err != nil || !strings.HasPrefix(escaped, "/") ||
		strings.ContainsAny(escaped, "?*,") {
		return "", "", false
	}
	return prefix, passphrase, true
}

// of returns the passphrases of the longest prefix of a canonical path. "/live" is none of "/lively".
func (p Passphrases) of(path string) []string {
	passphrases, _ := p.table.Lookup(path)
	return passphrases
}
