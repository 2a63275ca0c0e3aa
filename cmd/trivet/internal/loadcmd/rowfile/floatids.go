package rowfile

import (
	"fmt"
	"slices"
	"strings"
)

// floatIDCheck detects integer IDs that a data frame has converted to floats, and has written as 7.0. They would
// become other keys than the 7 of an earlier load. A single fraction, such as 1.5, shows that a column is not of that
// kind. A single word does not, because it is a missing ID, often written as nan or NULL, that causes the conversion.
type floatIDCheck []keyColumn

// keyColumn describes the values of an untyped column of the key.
type keyColumn struct {
	name string
	// float is the first whole number that ends in .0, and line its line.
	float string
	line  int
	// floats counts the whole numbers that end in .0, and words the values that are not plain numbers.
	floats, words int
	hasFraction   bool
}

func (f *floatIDCheck) add(name, text string, line int) {
	i := slices.IndexFunc(*f, func(c keyColumn) bool { return c.name == name })
	if i < 0 {
		i, *f = len(*f), append(*f, keyColumn{name: name})
	}
	whole, fraction, hasPoint := strings.Cut(strings.TrimPrefix(text, "-"), ".")
	switch c := &(*f)[i]; {
	case !allDigits(whole), hasPoint && !allDigits(fraction):
		c.words++
	case fraction == "0":
		if c.floats++; c.floats == 1 {
			c.float, c.line = text, line
		}
	case hasPoint:
		c.hasFraction = true
	}
}

// err returns the verdict, once all rows have been added.
func (f floatIDCheck) err() error {
	for _, c := range f {
		if c.floats > c.words && !c.hasFraction {
			return fmt.Errorf("line %d: the key column %q holds whole numbers, but this one is written as %.60s: give the column the type integer to drop .0 from the key, or text to keep it", c.line, c.name, c.float)
		}
	}
	return nil
}
