//! Returns freed memory to the kernel from time to time instead of after every operation.

/// Free memory in bytes that the allocator keeps at the end of the heap until [`trim`] is called.
#[cfg(target_env = "gnu")]
const KEPT: libc::c_int = 512 << 20;
/// Memory in bytes that the allocator requests from the kernel in advance. It costs nothing until it is used.
#[cfg(target_env = "gnu")]
const AHEAD: libc::c_int = 16 << 20;
/// Size in bytes from which an allocation gets its own pages, which the kernel clears each time. The buffers of a
/// transaction (max 1.5 MiB) stay below. The allocator normally adapts this value itself, starting at 128 KiB, but
/// stops doing so when the values above are set.
#[cfg(target_env = "gnu")]
const LARGE: libc::c_int = 4 << 20;

/// Makes the allocator keep freed memory until [`trim`] is called. Otherwise a busy manager returns pages and requests
/// them again all the time, which takes a fifth of the time needed for a million tasks.
#[allow(unsafe_code)]
pub fn keep_until_trimmed() {
    // `trim` leaves the free end of each thread's arena alone. With the default of eight arenas for each core, the buffers of every backup
    // or transfer would stay in another one.
    #[cfg(target_env = "gnu")]
    let arenas = std::thread::available_parallelism().map_or(1, |cores| cores.get().try_into().unwrap_or(libc::c_int::MAX));
    // SAFETY: mallopt takes no pointers, and there are no other threads yet.
    #[cfg(target_env = "gnu")]
    unsafe {
        libc::mallopt(libc::M_ARENA_MAX, arenas.saturating_add(1));
        libc::mallopt(libc::M_TRIM_THRESHOLD, KEPT);
        libc::mallopt(libc::M_TOP_PAD, AHEAD);
        libc::mallopt(libc::M_MMAP_THRESHOLD, LARGE);
    }
}

/// A process whose resident memory changes by fewer bytes than this between two turns of a [`Trimmer`] is considered idle.
const STEADY: usize = 256 << 10;
/// Max turns in a row in which a [`Trimmer`] does nothing. Memory that was freed does not show in the size of the process.
const MAX_SKIPPED: u32 = 5;

/// Returns free memory and unused code to the kernel in regular turns, but less often in an idle process, which would only fetch the same
/// pages again.
#[derive(Debug, Default)]
pub struct Trimmer {
    /// Resident bytes at the start of the last turn.
    resident: usize,
    skipped: u32,
}

impl Trimmer {
    /// Returns memory to the kernel if that is worth it.
    pub fn turn(&mut self) {
        let sizes = std::fs::read_to_string("/proc/self/statm").unwrap_or_default();
        let pages = sizes.split(' ').nth(1).and_then(|pages| pages.parse::<usize>().ok());
        if pages.is_none_or(|pages| self.is_due(pages * page_size())) {
            trim();
            release_code();
        }
    }

    fn is_due(&mut self, resident: usize) -> bool {
        let is_steady = std::mem::replace(&mut self.resident, resident).abs_diff(resident) < STEADY;
        self.skipped = if is_steady && self.skipped < MAX_SKIPPED { self.skipped + 1 } else { 0 };
        self.skipped == 0
    }
}

/// Returns the allocator's free memory to the kernel. Does nothing if the allocator does not support it.
#[allow(unsafe_code)]
pub fn trim() {
    // SAFETY: malloc_trim takes no pointers and is safe to call at any time.
    #[cfg(target_env = "gnu")]
    unsafe {
        libc::malloc_trim(0);
    }
}

/// Removes the program's code and constants from this process until they are needed again. They stay in the kernel's page cache.
/// Most of them are used only at the start, and would otherwise count as memory of the process.
#[allow(unsafe_code)]
pub fn release_code() {
    // SAFETY: the callback has the required signature, and does not use its last argument.
    unsafe { libc::dl_iterate_phdr(Some(release_segments), std::ptr::null_mut()) };
}

/// Releases the read-only segments of a program or library.
#[allow(unsafe_code)]
unsafe extern "C" fn release_segments(object: *mut libc::dl_phdr_info, _: libc::size_t, _: *mut libc::c_void) -> libc::c_int {
    // SAFETY: the C library passes a valid description, whose headers stay mapped.
    let (base, headers) = unsafe {
        let object = &*object;
        (object.dlpi_addr, std::slice::from_raw_parts(object.dlpi_phdr, usize::from(object.dlpi_phnum)))
    };
    for segment in headers.iter().filter(|s| s.p_type == libc::PT_LOAD && s.p_flags & libc::PF_W == 0) {
        let start = base + segment.p_vaddr;
        let first = start & !(page_size() as u64 - 1);
        let (first, length) = (first as usize, (start + segment.p_memsz - first) as usize);
        // SAFETY: the segment was never written, so the kernel reads the same bytes from the file again.
        unsafe { libc::madvise(std::ptr::without_provenance_mut(first), length, libc::MADV_DONTNEED) };
    }
    0
}

/// Part of the stack in bytes below the caller that is kept for the functions that it calls.
const STACK_KEPT: usize = 8192;

/// Returns the size of a memory page in bytes. It is 4, 16 or 64 KiB on arm64, depending on the kernel.
#[allow(unsafe_code)]
pub(crate) fn page_size() -> usize {
    // SAFETY: sysconf takes no pointers.
    usize::try_from(unsafe { libc::sysconf(libc::_SC_PAGESIZE) }).unwrap_or(4096)
}

/// Returns the unused part of the stack to the kernel. Does nothing outside of the main thread.
#[allow(unsafe_code)]
pub fn release_stack() {
    let here = 0u8;
    let end = (&raw const here).addr().saturating_sub(STACK_KEPT) & !(page_size() - 1);
    let maps = std::fs::read_to_string("/proc/self/maps").unwrap_or_default();
    let stack = maps.lines().find(|line| line.ends_with("[stack]"));
    let range = stack.and_then(|line| line.split_once(' ')?.0.split_once('-'));
    let number = |text| usize::from_str_radix(text, 16).ok();
    if let Some((start, top)) = range.and_then(|(start, top)| Some((number(start)?, number(top)?)))
        && (start..top).contains(&end)
    {
        // SAFETY: the stack grows down, so nothing below the functions that run now is in use.
        unsafe { libc::madvise(std::ptr::without_provenance_mut(start), end - start, libc::MADV_DONTNEED) };
    }
}

#[cfg(test)]
mod tests {
    /// Resident memory of this process that belongs to its program file, in KiB.
    fn code() -> u64 {
        let own = std::env::current_exe().expect("known").display().to_string();
        let maps = std::fs::read_to_string("/proc/self/smaps").expect("readable");
        let mut is_own = false;
        let mut sum = 0;
        for line in maps.lines() {
            if line.split(' ').next().is_some_and(|range| range.contains('-')) {
                is_own = line.ends_with(&own);
            } else if let Some(size) = line.strip_prefix("Rss:").filter(|_| is_own) {
                sum += size.trim().trim_end_matches(" kB").parse::<u64>().expect("a number");
            }
        }
        sum
    }

    #[test]
    fn idle_process_is_trimmed_less_often() {
        let mut trimmer = super::Trimmer::default();
        let due = [40, 20, 20, 20, 20, 20, 20, 20, 20, 21].map(|mebibytes| trimmer.is_due(mebibytes << 20));
        assert_eq!(due, [true, true, false, false, false, false, false, true, false, true]);
    }

    /// Constants that only the test reads. They are much larger than what the test itself needs, and than what the kernel maps at one
    /// fault (up to 2 MiB if the file was just written).
    static CONSTANTS: [u8; 16 << 20] = [1; 16 << 20];

    #[test]
    fn released_code_and_stack_still_work() {
        let sum = || std::hint::black_box(&CONSTANTS).iter().step_by(4096).map(|&byte| usize::from(byte)).sum::<usize>();
        assert_eq!(sum(), CONSTANTS.len() / 4096);
        let before = code();
        super::release_code();
        super::release_stack();
        let after = code();
        assert!(after + 8192 < before, "{before} KiB before, {after} KiB after");
        assert_eq!(sum(), CONSTANTS.len() / 4096);
    }
}
