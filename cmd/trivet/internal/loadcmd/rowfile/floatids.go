package rowfile

import (
	"fmt"
	"slices"
	"strings"
)

// floatIDCheck detects integer IDs that a data frame has converted to floats, and has written as 7.0. They would
// become other keys than the 7 of an earlier load. A single other value, such as 1.5 or a name, shows that a column is
// not of that kind, so no value that a user enters can stop a load.
type floatIDCheck []keyColumn

// keyColumn describes the values of an untyped column of the key.
type keyColumn struct {
	name string
	// float is the first whole number that ends in .0, and line its line.
	float string
	line  int
	// other is set by a value that is not a whole number.
	other bool
}

func (f *floatIDCheck) add(name, text string, line int) {
	i := slices.IndexFunc(*f, func(c keyColumn) bool { return c.name == name })
	if i < 0 {
		i, *f = len(*f), append(*f, keyColumn{name: name})
	}
	digits, isFloat := strings.CutSuffix(text, ".0")
	switch c := &(*f)[i]; {
	case !allDigits(strings.TrimPrefix(digits, "-")):
		c.other = true
	case isFloat && c.line == 0:
		c.float, c.line = text, line
	}
}

// err returns the verdict, once all rows have been added.
func (f floatIDCheck) err() error {
	for _, c := range f {
		if c.line != 0 && !c.other {
			return fmt.Errorf("line %d: the key column %q has only whole numbers, but this one is written as %.60s: give the column the type integer to drop .0 from the key, or text to keep it", c.line, c.name, c.float)
		}
	}
	return nil
}
