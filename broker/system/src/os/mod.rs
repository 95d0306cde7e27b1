//! What differs between Linux and macOS. The folders `linux` and `portable` export the same names.
//!
//! `portable` is for macOS, and also runs on Linux: in the tests of this crate, and in a binary with `--features carillon-system/portable`.

#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod linux;
#[cfg(any(not(target_os = "linux"), feature = "portable", test))]
#[cfg_attr(test, allow(unreachable_pub, reason = "on Linux, only the tests use it"))]
mod portable;
mod reports;
pub mod sock_diag;

#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub use linux::*;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
pub use portable::*;
pub use reports::{CpuTime, DatagramError, ProcessUsage, Ready};

/// The free space on the volume of a file; `None` if the file system does not tell.
pub fn free_bytes(file: &std::fs::File) -> Option<u64> {
    let volume = rustix::fs::fstatvfs(file).ok().filter(|volume| volume.f_blocks > 0)?;
    Some(bytes_of_free_blocks(volume.f_bavail, volume.f_frsize))
}

/// A full XFS can report a negative number of blocks for a moment, in a field without a sign.
fn bytes_of_free_blocks(blocks: u64, block_bytes: u64) -> u64 {
    if blocks.cast_signed() < 0 { 0 } else { blocks.saturating_mul(block_bytes) }
}

/// Whether the blocks of a file are free when it is shortened. btrfs frees only whole extents, which can have hundreds of megabytes.
pub fn frees_blocks_in_parts(file: &std::fs::File) -> bool {
    /// `BTRFS_SUPER_MAGIC` of statfs(2). The type of the field differs between systems.
    const BTRFS: i128 = 0x9123_683e;
    !rustix::fs::fstatfs(file).is_ok_and(|volume| i128::from(volume.f_type) == BTRFS)
}

/// Whether the files of a folder take memory, and count towards the limit of their container.
pub fn is_in_memory(folder: &std::path::Path) -> bool {
    /// `TMPFS_MAGIC` of statfs(2).
    const TMPFS: i128 = 0x0102_1994;
    rustix::fs::statfs(folder).is_ok_and(|volume| i128::from(volume.f_type) == TMPFS)
}

/// The same tests for this system's code and for the portable code.
#[cfg(test)]
mod tests {
    use std::{
        fs::File,
        io::{Read as _, Write as _},
        net::{SocketAddr, TcpListener, TcpStream, UdpSocket},
        os::unix::net::UnixStream,
        time::{Duration, Instant},
    };

    use socket2::{Domain, Socket, Type};

    use super::DatagramError;

    const PAUSE: Duration = Duration::from_millis(20);

    #[test]
    fn the_portable_code_finds_a_listener_without_binding() {
        let listener = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        listener.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();
        let port = listener.local_addr().unwrap().as_socket().unwrap().port();
        let check = |ip: [u8; 4]| {
            super::portable::check_port_is_free((ip, port).into()).map_err(|error| error.kind())
        };
        assert_eq!(check([127, 0, 0, 1]), Ok(()));
        listener.listen(8).unwrap();
        assert_eq!([[127, 0, 0, 1], [0; 4]].map(check), [Err(std::io::ErrorKind::AddrInUse); 2]);
    }

    macro_rules! tests_of {
        ($name:ident, $os:path) => {
            mod $name {
                use $os as os;

                use super::*;

                #[test]
                fn the_clock_counts_nanoseconds() {
                    let (outer, began) = (Instant::now(), os::since_boot_ns());
                    std::thread::sleep(PAUSE);
                    let passed = Duration::from_nanos(os::since_boot_ns() - began);
                    assert!(PAUSE / 2 < passed && passed < outer.elapsed() * 2, "{passed:?}");
                }

                #[test]
                fn memory_is_reported_in_bytes() {
                    let usage = os::process_usage(std::process::id()).unwrap();
                    for bytes in [os::resident_bytes(), os::resident_bytes_max(), Some(usage.resident_bytes)]
                    {
                        assert!((1 << 20..os::memory_bytes()).contains(&bytes.unwrap()), "{bytes:?}");
                    }
                    assert!(os::process_usage(i32::MAX as u32).is_none());
                }

                #[test]
                fn work_counts_as_processor_time() {
                    while crate::clock::thread_time() < 3 * PAUSE {}
                    let own = os::cpu_time().unwrap();
                    for time in [own.user + own.system, os::process_usage(std::process::id()).unwrap().cpu] {
                        assert!((PAUSE..1000 * PAUSE).contains(&time), "{time:?}");
                    }
                    assert!(os::machine_cpu_time().is_none_or(|all| all >= PAUSE));
                }

                #[test]
                fn open_files_are_counted() {
                    let files: Vec<_> = (0..50).map(|_| File::open("/dev/null").unwrap()).collect();
                    os::drop_cached_pages(&files[0]);
                    assert!(os::open_file_count().unwrap() > files.len());
                }

                #[test]
                fn a_failed_allocation_is_reported() {
                    assert!(os::allocate(&File::open("/dev/null").unwrap(), 0..4096).is_err());
                }

                #[test]
                fn a_reserved_port_refuses_clients_until_it_listens() {
                    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
                    socket.set_reuse_address(true).unwrap();
                    socket.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();
                    let addr = socket.local_addr().unwrap().as_socket().unwrap();
                    let _reserved = os::reserve_port(socket);
                    assert!(TcpStream::connect(addr).is_err());
                    let _listener = TcpListener::bind(addr).unwrap();
                    let client = TcpStream::connect(addr).unwrap();
                    os::limit_unsent(&client, 1024);
                    assert_eq!(os::set_user_timeout(&client, PAUSE).is_ok(), os::REPORTS_SILENT_HOSTS);
                }

                #[test]
                fn a_buffer_above_the_limit_is_reduced() {
                    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
                    let small = os::size_buffers(&socket, 8192);
                    assert!(os::size_buffers(&socket, 1 << 29) > small, "see {}", os::BUFFER_LIMITS);
                }

                #[test]
                fn a_closed_port_is_reported_where_that_is_supported() {
                    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
                    let closed = UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
                    let expected =
                        os::keep_datagram_errors(&socket).map(|()| DatagramError::PortClosed(closed));
                    socket.send_to(&[0], closed).unwrap();
                    let mut reported = None;
                    os::read_datagram_errors(&socket, |error| reported = Some(error));
                    assert_eq!(reported, expected.ok());
                }

                #[test]
                fn the_poller_reports_input_until_all_is_read() {
                    let (mut near, mut far) = UnixStream::pair().unwrap();
                    let mut poller = os::Poller::new().unwrap();
                    let events = |poller: &mut os::Poller| {
                        poller.wait(Some(PAUSE / 10), PAUSE).unwrap();
                        let events = (0..poller.event_count()).filter_map(|at| poller.ready(at));
                        events.map(|ready| (ready.client, ready.read, ready.write)).collect::<Vec<_>>()
                    };
                    poller.add(&near, 7, true).unwrap();
                    assert_eq!(events(&mut poller), [(7, false, true)]);
                    poller.set_write(&near, 7, false).unwrap();
                    far.write_all(b"ab").unwrap();
                    for _ in 0..2 {
                        assert_eq!(events(&mut poller), [(7, true, false)]);
                        near.read_exact(&mut [0]).unwrap();
                        poller.rearm(&near, 7, false).unwrap();
                    }
                    assert_eq!(events(&mut poller), []);
                }
            }
        };
    }

    /// The node took its volume for unlimited, and accepted changes that did not fit.
    #[test]
    fn a_negative_number_of_free_blocks_is_no_space() {
        let bytes = |blocks: i64| super::bytes_of_free_blocks(blocks.cast_unsigned(), 4096);
        assert_eq!([-3, 0, 3].map(bytes), [0, 0, 12_288]);
    }

    tests_of!(native, crate::os);
    tests_of!(portable, crate::os::portable);
}
