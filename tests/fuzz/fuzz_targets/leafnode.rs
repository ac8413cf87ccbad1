//! See `gust_fuzz::leafnode`.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| gust_fuzz::leafnode(data));
