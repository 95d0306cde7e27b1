//! Any bytes for the frames of a link: a frame is returned once it is complete and not before, stays within the limits, and is written
//! as it was read. Reading allocates no more than it has received.

use carillon_proto::link::{self, CONTENT_BYTES_MAX, Frame, LANES_MAX, NodeState, Window};

use crate::allocated_by;

/// Checks the module's property.
pub fn check(mut input: &[u8]) {
    let mut window = Window::new(1000);
    loop {
        let before = input;
        let Ok(Some(frame)) = Frame::take(&mut input) else { return assert_eq!(input, before) };
        let whole = &before[..before.len() - input.len()];
        assert!(frame.content.len() <= CONTENT_BYTES_MAX && frame.lanes().len() <= LANES_MAX);
        assert!((0..whole.len()).all(|len| matches!(Frame::take(&mut &whole[..len]), Ok(None))));

        let (lanes, mut written): (Vec<_>, _) = (frame.lanes().collect(), Vec::new());
        link::write(&mut written, frame.kind, &lanes, frame.content);
        assert_eq!(written, whole);
        assert_eq!(frame.lane().is_ok(), lanes.len() == 1);
        assert_eq!(frame.numbers::<2>().is_ok(), frame.content.len() == 8);

        let (_, allocated) = allocated_by(|| NodeState::read(frame.content));
        assert!(allocated <= 64 * 1024 + 4 * frame.content.len(), "{allocated} bytes for a state");
        window.consume(frame.content.len(), 1000);
        assert!((500..=1000).contains(&window.open()));
    }
}
