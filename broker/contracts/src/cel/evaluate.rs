//! Runs a program on a payload. Each node costs one step, and operations cost further steps for the
//! bytes and elements that they touch.

use std::{cmp::Ordering, rc::Rc};

use super::{
    arithmetic::{calculate, negate},
    functions::{WRONG_TYPE, call},
    program::{Arithmetic, Comparison, Constant, Loop, LoopKind, Node, Program},
    signatures::{Function, OPERANDS_MAX},
};
use crate::pattern::Pattern;
use crate::validator::tables::Tables;
use crate::values::{
    Evaluated, EvaluationError,
    reader::Reader,
    steps::Steps,
    value::{Value, look_up},
};

const NO_SUCH_KEY: EvaluationError = EvaluationError::Failed("a map does not have the key");

impl Program {
    /// The value of the expression. `now` is in nanoseconds since 1970.
    #[inline]
    pub(crate) fn evaluate<'a>(
        &'a self,
        reader: &mut Reader<'a>,
        this: &Value<'a>,
        now: i128,
    ) -> Evaluated<Value<'a>> {
        reader.steps.charge(self.memos)?;
        Evaluator {
            reader,
            this,
            now,
            locals: Vec::new(),
            bindings: 0,
            memos: vec![None; self.memos],
        }
        .value(&self.root)
    }
}

/// The value of a node that has no variables, if it is a scalar.
pub(super) fn evaluate_constant(
    tables: &Tables,
    node: &Node,
    steps: &mut Steps,
) -> Evaluated<Option<Constant>> {
    let mut reader = Reader { tables, steps: Steps::new(steps.left()) };
    let value = Evaluator {
        reader: &mut reader,
        this: &Value::Null,
        now: 0,
        locals: Vec::new(),
        bindings: 0,
        memos: Vec::new(),
    }
    .value(node);
    *steps = reader.steps;
    let value = value?;
    steps.allocate(value.bytes().map_or(0, <[u8]>::len))?;
    Ok(Constant::of(&value))
}

struct Evaluator<'e, 'a> {
    reader: &'e mut Reader<'a>,
    this: &'e Value<'a>,
    now: i128,
    /// The variables of the running loops, each with the number of its binding.
    locals: Vec<(Value<'a>, u64)>,
    bindings: u64,
    /// Memoized values, each with the number of the binding that it is valid for.
    memos: Vec<Option<(Value<'a>, u64)>>,
}

impl<'a> Evaluator<'_, 'a> {
    fn value(&mut self, node: &'a Node) -> Evaluated<Value<'a>> {
        self.reader.steps.charge(1)?;
        match node {
            Node::Constant(constant) => Ok(constant.value()),
            Node::This => Ok(self.this.clone()),
            Node::Now => Ok(Value::Timestamp(self.now)),
            Node::Local(index) => Ok(self.locals[*index].0.clone()),
            Node::Field(target, field) => self.field(target, *field, false),
            Node::HasField(target, field) => self.field(target, *field, true),
            Node::Member(target, name) => self.member(target, name, false),
            Node::HasMember(target, name) => self.member(target, name, true),
            Node::Memoized { memo, loops, node } => self.memoized(*memo, *loops, node),
            Node::Index(target, index) => self.index(target, index),
            Node::List(elements) => self.values(elements).map(Value::list),
            Node::Map(entries) => self.map(entries),
            Node::Not(operand) => self.truth(operand).map(|truth| Value::Bool(!truth)),
            Node::Negate(operand) => self.value(operand).and_then(|operand| negate(&operand)),
            Node::Logic { decides, operands } => {
                decide(*decides, operands.iter().map(|operand| self.truth(operand)))
            }
            Node::Conditional(parts) => self
                .truth(&parts[0])
                .and_then(|truth| self.value(&parts[if truth { 1 } else { 2 }])),
            Node::Compare(comparison, left, right) => {
                self.compare(*comparison, left, right).map(Value::Bool)
            }
            Node::In(element, collection) => self.is_in(element, collection).map(Value::Bool),
            Node::Arithmetic(operation, left, right) => self.arithmetic(*operation, left, right),
            Node::Call(function, operands) => self.call(*function, operands),
            Node::Matches(text, pattern) => self.matches(text, pattern),
            Node::Loop(each) => self.each(each),
        }
    }

    #[inline]
    fn truth(&mut self, node: &'a Node) -> Evaluated<bool> {
        if let Value::Bool(truth) = self.value(node)? { Ok(truth) } else { Err(WRONG_TYPE) }
    }

    fn values(&mut self, nodes: &'a [Node]) -> Evaluated<Vec<Value<'a>>> {
        self.reader.steps.hold(1 + nodes.len())?;
        nodes.iter().map(|node| self.value(node)).collect()
    }

    fn field(&mut self, target: &'a Node, field: u32, tests: bool) -> Evaluated<Value<'a>> {
        match self.value(target)? {
            Value::Message(message)
                if self.reader.tables.field_range(message.index).contains(&field) =>
            {
                match tests {
                    true => self.reader.has(&message, field).map(Value::Bool),
                    false => self.reader.field(&message, field),
                }
            }
            _ => Err(WRONG_TYPE),
        }
    }

    fn member(&mut self, target: &'a Node, name: &'a Node, tests: bool) -> Evaluated<Value<'a>> {
        match (self.value(target)?, self.value(name)?) {
            (Value::Map(entries), key) => match look_up(&entries, &key, &mut self.reader.steps)? {
                found if tests => Ok(Value::Bool(found.is_some())),
                found => found.cloned().ok_or(NO_SUCH_KEY),
            },
            (Value::Message(message), Value::String(name)) => {
                let tables = self.reader.tables;
                self.reader.steps.charge(tables.field_range(message.index).len())?;
                let field = tables
                    .field_named(message.index, &name)
                    .ok_or(EvaluationError::Failed("a message does not have the field"))?;
                if tests {
                    self.reader.has(&message, field).map(Value::Bool)
                } else {
                    self.reader.field(&message, field)
                }
            }
            _ => Err(WRONG_TYPE),
        }
    }

    fn memoized(&mut self, memo: usize, loops: usize, node: &'a Node) -> Evaluated<Value<'a>> {
        let binding = loops.checked_sub(1).map_or(0, |local| self.locals[local].1);
        if let Some((value, _)) =
            self.memos[memo].as_ref().filter(|(_, holds_for)| *holds_for == binding)
        {
            return Ok(value.clone());
        }
        let value = self.value(node)?;
        self.memos[memo] = Some((value.clone(), binding));
        Ok(value)
    }

    fn index(&mut self, target: &'a Node, index: &'a Node) -> Evaluated<Value<'a>> {
        match (self.value(target)?, self.value(index)?) {
            (Value::Map(entries), key) => {
                look_up(&entries, &key, &mut self.reader.steps)?.cloned().ok_or(NO_SUCH_KEY)
            }
            (Value::List(elements), index) => {
                let element = usize::try_from(index.whole().ok_or(WRONG_TYPE)?)
                    .ok()
                    .and_then(|index| elements.get(index));
                element.cloned().ok_or(EvaluationError::Failed("a list does not have the index"))
            }
            _ => Err(WRONG_TYPE),
        }
    }

    fn map(&mut self, nodes: &'a [Node]) -> Evaluated<Value<'a>> {
        let mut entries: Vec<_> = self
            .values(nodes)?
            .chunks(2)
            .map(|entry| (entry[0].clone(), entry[1].clone()))
            .collect();
        if entries.iter().any(|(key, _)| key.key().is_none()) {
            return Err(WRONG_TYPE);
        }

        self.reader.steps.sort(
            entries.len(),
            entries.iter().filter_map(|(key, _)| key.bytes()).map(<[u8]>::len).sum(),
        )?;
        entries.sort_by(|(a, _), (b, _)| a.key().cmp(&b.key()));
        if entries.windows(2).any(|pair| pair[0].0.key() == pair[1].0.key()) {
            return Err(EvaluationError::Failed("a map has a duplicate key"));
        }
        Ok(Value::Map(Rc::new(entries)))
    }

    fn compare(
        &mut self,
        comparison: Comparison,
        left: &'a Node,
        right: &'a Node,
    ) -> Evaluated<bool> {
        let left = self.value(left)?;
        let right = self.value(right)?;
        let holds = match comparison {
            Comparison::Equal => return self.reader.equal(&left, &right),
            Comparison::NotEqual => return Ok(!self.reader.equal(&left, &right)?),
            Comparison::Less => Ordering::is_lt,
            Comparison::LessOrEqual => Ordering::is_le,
            Comparison::Greater => Ordering::is_gt,
            Comparison::GreaterOrEqual => Ordering::is_ge,
        };
        self.reader.steps.compare(left.bytes().map_or(0, <[u8]>::len))?;
        Ok(left.order(&right).ok_or(WRONG_TYPE)?.is_some_and(holds))
    }

    fn is_in(&mut self, element: &'a Node, collection: &'a Node) -> Evaluated<bool> {
        let element = self.value(element)?;
        // A list of constants is searched in place, without an allocation.
        if let Node::List(nodes) = collection
            && nodes.iter().all(|node| matches!(node, Node::Constant(_)))
        {
            self.reader.steps.charge(nodes.len() / 4)?;
            for node in nodes {
                let candidate = self.value(node)?;
                if self.reader.equal(&element, &candidate)? {
                    return Ok(true);
                }
            }
            return Ok(false);
        }

        self.reader.steps.charge(if let Node::List(nodes) = collection {
            nodes.len()
        } else {
            0
        })?;
        match self.value(collection)? {
            Value::Map(entries) => {
                Ok(look_up(&entries, &element, &mut self.reader.steps)?.is_some())
            }
            Value::List(candidates) => candidates
                .iter()
                .map(|candidate| self.reader.equal(&element, candidate))
                .find(|equal| *equal != Ok(false))
                .unwrap_or(Ok(false)),
            _ => Err(WRONG_TYPE),
        }
    }

    fn arithmetic(
        &mut self,
        operation: Arithmetic,
        left: &'a Node,
        right: &'a Node,
    ) -> Evaluated<Value<'a>> {
        calculate(operation, &self.value(left)?, &self.value(right)?, &mut self.reader.steps)
    }

    fn call(&mut self, function: Function, nodes: &'a [Node]) -> Evaluated<Value<'a>> {
        let mut operands = [const { Value::Null }; OPERANDS_MAX];
        for (operand, node) in operands.iter_mut().zip(nodes) {
            *operand = self.value(node)?;
        }
        call(function, &operands[..nodes.len()], self.reader)
    }

    fn matches(&mut self, text: &'a Node, pattern: &Pattern) -> Evaluated<Value<'a>> {
        let Value::String(text) = self.value(text)? else { return Err(WRONG_TYPE) };
        pattern.is_match(text.as_bytes(), &mut self.reader.steps).map(Value::Bool)
    }

    fn each(&mut self, each: &'a Loop) -> Evaluated<Value<'a>> {
        let range = self.value(&each.range)?;
        let (elements, entries) = match &range {
            Value::List(elements) => (elements.as_slice(), [].as_slice()),
            Value::Map(entries) => ([].as_slice(), entries.as_slice()),
            _ => return Err(WRONG_TYPE),
        };
        let elements = elements.iter().chain(entries.iter().map(|(key, _)| key));
        self.locals.push((Value::Null, 0));
        let result = match &each.kind {
            LoopKind::All => {
                decide(false, elements.map(|element| self.holds_for(element, &each.condition)))
            }
            LoopKind::Exists => {
                decide(true, elements.map(|element| self.holds_for(element, &each.condition)))
            }
            LoopKind::ExistsOne => {
                let matches = elements
                    .map(|element| self.holds_for(element, &each.condition).map(usize::from));
                matches.sum::<Evaluated<usize>>().map(|count| Value::Bool(count == 1))
            }
            LoopKind::Collect(result) => self.collect(elements, &each.condition, result),
        };
        self.locals.pop();
        result
    }

    fn collect<'v>(
        &mut self,
        elements: impl Iterator<Item = &'v Value<'a>>,
        condition: &'a Node,
        result: &'a Node,
    ) -> Evaluated<Value<'a>>
    where
        'a: 'v,
    {
        self.reader.steps.hold(1)?;
        let mut results = Vec::new();
        for element in elements {
            if self.holds_for(element, condition)? {
                self.reader.steps.hold(1)?;
                results.push(self.value(result)?);
            }
        }
        Ok(Value::list(results))
    }

    /// Binds the variable of the innermost loop, and evaluates the condition.
    fn holds_for(&mut self, element: &Value<'a>, condition: &'a Node) -> Evaluated<bool> {
        self.reader.steps.charge(1)?;
        self.bindings += 1;
        *self.locals.last_mut().expect("the loop has added its variable") =
            (element.clone(), self.bindings);
        self.truth(condition)
    }
}

/// CEL's commutative `||` and `&&`: an operand that decides the result overrides an error in any
/// other operand.
#[inline]
fn decide<'a>(
    decides: bool,
    operands: impl Iterator<Item = Evaluated<bool>>,
) -> Evaluated<Value<'a>> {
    let mut failure = None;
    for operand in operands {
        match operand {
            Ok(truth) if truth == decides => return Ok(Value::Bool(decides)),
            Ok(_) => {}
            Err(EvaluationError::TooManySteps) => return Err(EvaluationError::TooManySteps),
            Err(error) => failure = failure.or(Some(error)),
        }
    }
    failure.map_or(Ok(Value::Bool(!decides)), Err)
}
