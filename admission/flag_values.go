package admission

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"weir/proxy/config/pathrule"
)

// StringList is a repeatable flag whose values may also be separated by commas or spaces.
type StringList []string

// Set implements flag.Value.
func (l *StringList) Set(s string) error {
	words := strings.FieldsFunc(s, func(r rune) bool { return r == ',' || r == ' ' })
	*l = append((*l)[:len(*l):len(*l)], words...)
	return nil
}

// String implements flag.Value.
func (l *StringList) String() string { return strings.Join(*l, ",") }

// A pathList is a StringList of paths, which may contain spaces.
type pathList StringList

// Set implements flag.Value.
func (l *pathList) Set(s string) error { return (*StringList)(l).Set(pathrule.EscapeSpaces(s)) }

// String implements flag.Value.
func (l *pathList) String() string { return (*StringList)(l).String() }

// An addressList is a StringList of IP prefixes and files. Spaces do not split the name of a file that exists.
type addressList StringList

// Set implements flag.Value.
func (l *addressList) Set(s string) error {
	for entry := range strings.SplitSeq(s, ",") {
		entry = strings.Trim(entry, " ")
		if info, err := os.Stat(entry); err == nil && !info.IsDir() {
			*l = append(slices.Clip(*l), entry)
		} else if err := (*StringList)(l).Set(entry); err != nil {
			return err
		}
	}
	return nil
}

// String implements flag.Value.
func (l *addressList) String() string { return (*StringList)(l).String() }

// Classes is a flag that lists priority classes, sorted by descending share.
type Classes []Class

// A Class is a priority class of viewers, and the share of the limits that it may use.
type Class struct {
	Name  string
	Share int // percent, 1 to 100
}

// Set implements flag.Value.
func (c *Classes) Set(s string) error {
	var all Classes
	for pair := range strings.SplitSeq(s, ",") {
		name, share, ok := strings.Cut(strings.TrimSpace(pair), "=")
		if !ok || name == "" {
			return fmt.Errorf("%q is not a class like gold=100", pair)
		}
		n, err := strconv.Atoi(share)
		if err != nil || n < 1 || n > 100 {
			return fmt.Errorf("%q: the share of a class must be a number from 1 to 100, as in gold=100", pair)
		}
		if slices.ContainsFunc(all, func(x Class) bool { return x.Name == name }) {
			return fmt.Errorf("duplicate class %s", name)
		}
		all = append(all, Class{name, n})
	}
	slices.SortStableFunc(all, func(a, b Class) int { return b.Share - a.Share })
	*c = all
	return nil
}

// String implements flag.Value.
func (c *Classes) String() string {
	var s []string
	for _, x := range *c {
		s = append(s, x.Name+"="+strconv.Itoa(x.Share))
	}
	return strings.Join(s, ",")
}

// share returns the part of the limit n that a class may use, rounded up. Without classes it returns n.
func (c Classes) share(name string, n int64) int64 {
	if len(c) == 0 {
		return n
	}
	return (n*int64(c.find(name).Share) + 99) / 100
}

// nameOf returns the name of the class that applies to the given class name, or "" if there are no classes.
func (c Classes) nameOf(name string) string {
	if len(c) == 0 {
		return ""
	}
	return c.find(name).Name
}

// find returns the class with the given name, or the lowest class if there is no such class.
func (c Classes) find(name string) Class {
	i := slices.IndexFunc(c, func(x Class) bool { return x.Name == name })
	if i < 0 {
		i = len(c) - 1
	}
	return c[i]
}
