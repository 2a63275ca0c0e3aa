package request

import (
	"trivet/httpapi/internal/strictjson"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// The indexes in whereFields.
const (
	whereField = iota
	whereOp
	whereJSON
	whereTarget
)

var whereFields = []string{whereField: "field", whereOp: "op", whereJSON: "json", whereTarget: "target"}

// whereTargets says for each target of a condition whether it compares times.
var whereTargets = map[string]bool{"field": false, "time": true}

// where decodes an array of conditions. The store validates their fields and operands.
func (d *decoder) where() (where []*trivetpb.Condition, _ *strictjson.Error) {
	err := d.Array(func() *strictjson.Error {
		if len(where) == store.MaxConditions {
			return d.Fail("exceeds the maximum of %d conditions", store.MaxConditions)
		}
		c, err := d.condition()
		where = append(where, c)
		return err
	})
	if err == nil && len(where) == 0 {
		err = d.Fail("is empty: give a condition, or omit it")
	}
	return where, err
}

func (d *decoder) condition() (*trivetpb.Condition, *strictjson.Error) {
	if err := d.countElement(); err != nil {
		return nil, err
	}
	c := &trivetpb.Condition{}
	err := d.objectWith(whereFields, strictjson.Fields(whereField, whereOp), func(place int) (err *strictjson.Error) {
		switch place {
		case whereField:
			c.Field, err = d.Text()
		case whereOp:
			c.Relation, err = named(d, cmpRelations, cmpRelationNames)
		case whereJSON:
			c.Value, err = d.document()
		case whereTarget:
			c.Time, err = named(d, whereTargets, "field or time")
		}
		return err
	})
	switch {
	case err != nil:
		return nil, err
	case testsNull(c.Relation) && isNull(c.Value): // generated clients send null for a field that is not set
		c.Value = nil
	case !testsNull(c.Relation) && c.Value == nil:
		return nil, d.Fail(`field "json" is missing`)
	}
	return c, nil
}

func testsNull(relation trivetpb.Compare_Relation) bool {
	return relation == trivetpb.Compare_IS_NULL || relation == trivetpb.Compare_IS_NOT_NULL
}

// parseWhere compiles the ?where= of a listing.
func (rq *Range) parseWhere(q *Query) (p *trivetpb.Problem) {
	text, ok := q.Get("where")
	switch {
	case !ok:
		return nil
	case rq.check:
		return Invalid("a listing with where cannot have check, or be part of a transaction: query an index that the conditions narrow")
	case rq.Delimiter != nil:
		return Invalid("where cannot be used with delimiter or usage")
	}
	d := newDecoder([]byte(text))
	where, err := d.where()
	if err == nil {
		err = d.End()
	}
	if err != nil {
		return err.In("where").Problem()
	}
	rq.Filter, p = store.NewFilter(where)
	return p
}
