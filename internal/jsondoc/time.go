package jsondoc

import "encoding/binary"

// AppendTime encodes an RFC 3339 string as an instant, truncated to nanoseconds. A space may replace
// the T. A leap second equals the second after it.
func AppendTime(out, value []byte) ([]byte, bool) {
	if value[0] != '"' {
		return out, false
	}
	const dateTime = "0000-00-00T00:00:00"
	b := unquote(value)
	if !matches(b, dateTime) {
		return out, false
	}
	year, month, day := number(b[0:4]), number(b[5:7]), number(b[8:10])
	hour, minute, second := number(b[11:13]), number(b[14:16]), number(b[17:19])
	if month < 1 || month > 12 || day < 1 || days(year, month, day) >= days(year, month+1, 1) || hour > 23 || minute > 59 || second > 60 {
		return out, false
	}
	zone, fraction := b[len(dateTime):], []byte("000000000")
	if at(zone, 0) == '.' {
		end := scanDigits(zone, 1)
		if end == invalid {
			return out, false
		}
		copy(fraction, zone[1:end])
		zone = zone[end:]
	}
	offset, ok := offsetMinutes(zone)
	if !ok {
		return out, false
	}
	seconds := ((days(year, month, day)*24+hour)*60+minute-offset)*60 + second
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(out, uint64(seconds)), uint32(number(fraction))), true
}

func offsetMinutes(zone []byte) (int64, bool) {
	if string(zone) == "Z" || string(zone) == "z" {
		return 0, true
	}
	if len(zone) != len("+00:00") || zone[0] != '+' && zone[0] != '-' || !matches(zone[1:], "00:00") {
		return 0, false
	}
	hours, minutes := number(zone[1:3]), number(zone[4:6])
	offset := hours*60 + minutes
	if zone[0] == '-' {
		offset = -offset
	}
	return offset, hours < 24 && minutes < 60
}

// matches reports whether b starts with the pattern, in which 0 stands for a digit and T for the
// separator of date and time.
func matches(b []byte, pattern string) bool {
	for i, want := range []byte(pattern) {
		c := at(b, i)
		if c != want && !(want == '0' && isDigit(c)) && !(want == 'T' && (c == 't' || c == ' ')) {
			return false
		}
	}
	return true
}

func number(digits []byte) (n int64) {
	for _, c := range digits {
		n = n*10 + int64(c-'0')
	}
	return n
}

// days counts Gregorian days from an epoch before the year 0. Years start in March, so that a leap
// day comes last. The month may be 13.
func days(year, month, day int64) int64 {
	if year += 400; month < 3 {
		year, month = year-1, month+12
	}
	return year*365 + year/4 - year/100 + year/400 + (153*(month-3)+2)/5 + day
}
